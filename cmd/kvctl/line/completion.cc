#include "kvctl/line/completion.h"

#include <algorithm>
#include <array>
#include <ostream>
#include <utility>

namespace kv::kvctl {
namespace {

struct FlagValues {
  std::string_view flag;
  std::vector<std::string_view> values;
};

const std::vector<FlagValues>& known_values() {
  static const std::vector<FlagValues> known = {
      {"write-out", {"simple", "fields", "json", "protobuf", "table"}},
      {"color", {"auto", "always", "never"}},
      {"consistency", {"l", "s"}},
      {"format", {"json", "yaml"}},
      {"load", {"s", "m", "l", "xl"}},
      {"order", {"ASCEND", "DESCEND"}},
      {"sort-by", {"CREATE", "KEY", "MODIFY", "VALUE", "VERSION"}},
  };
  return known;
}

const Command* child_of(const Command& command, std::string_view name) {
  for (const auto& child : command.children) {
    if (child->name == name) return child.get();
  }
  return nullptr;
}

const Flag* find_flag(const std::vector<const Command*>& path, std::string_view word) {
  for (const Command* command : path) {
    const Flag* flag = word.starts_with("--") ? command->flags.find(word.substr(2))
                       : word.size() == 2     ? command->flags.find(word[1])
                                              : nullptr;
    if (flag != nullptr) return flag;
  }
  return nullptr;
}

// `prefix` is put before each value, as in --write-out=json.
std::vector<Candidate> values_of(const Flag& flag, std::string_view begun, const std::string& prefix) {
  std::vector<Candidate> candidates;
  for (const FlagValues& known : known_values()) {
    if (known.flag != flag.name) continue;
    for (const std::string_view value : known.values) {
      if (value.starts_with(begun)) candidates.push_back({prefix + std::string(value)});
    }
  }
  return candidates;
}

// Where the word that is being typed stands.
struct Typed {
  std::vector<const Command*> path;
  const Flag* open = nullptr;  // needs the next word as its value
  bool only_arguments = false;
  size_t arguments = 0;  // before that word
};
Typed typed_so_far(const Command& root, const std::vector<std::string>& words) {
  Typed typed{.path = {&root}};
  for (size_t i = 0; i + 1 < words.size(); ++i) {
    const std::string& word = words[i];
    if (std::exchange(typed.open, nullptr) != nullptr || typed.only_arguments) continue;
    if (word == "--") {
      typed.only_arguments = true;
    } else if (word.starts_with('-')) {
      const Flag* flag = find_flag(typed.path, word);  // null for --flag=value, which is complete
      if (flag != nullptr && !flag->is_bool()) typed.open = flag;
    } else if (const Command* child = child_of(*typed.path.back(), word)) {
      typed.path.push_back(child);
    } else {
      ++typed.arguments;
    }
  }
  return typed;
}

// The name of an argument, from "[options] <key> [range_end]": that of the first is "key". Empty when there are fewer.
std::string_view argument_name(std::string_view usage, size_t number) {
  for (size_t begin = 0; (begin = usage.find_first_of("<[", begin)) != usage.npos;) {
    const size_t end = usage.find_first_of(">]", begin);
    const std::string_view name = usage.substr(begin + 1, end == usage.npos ? end : end - begin - 1);
    if (name != "options" && number-- == 0) return name;
    if (end == usage.npos) break;
    begin = end;
  }
  return {};
}

constexpr std::string_view kBash = R"(# bash completion of kvctl: source <(kvctl completion bash)
_kvctl() {
  local word words=() typed=${COMP_WORDS[COMP_CWORD]} head i quote= line
  # kvctl may be an alias for a program that is not in $PATH.
  local program=${BASH_ALIASES[kvctl]-}
  [[ $program == */* && -x $program ]] || program=kvctl
  # Bash takes --flag=value and host:port apart; here they are one word. Quotes and backslashes are for the shell.
  for word in "${COMP_WORDS[@]:1:COMP_CWORD}"; do
    word=${word//[\\\"\']/}
    if ((${#words[@]})) && { [[ $word == "=" && ${words[-1]} == --* ]] || [[ ${words[-1]} == --*= ]] ||
      [[ $word == ":" || ${words[-1]} == *: ]]; }; then
      words[-1]+=$word
    else
      words+=("$word")
    fi
  done
  mapfile -t COMPREPLY < <(command "$program" __complete "${words[@]}" 2>/dev/null | cut -f 1)
  # The quote that is open at the cursor. A word may begin with one that is closed again, or open one later.
  line=${COMP_LINE-$typed}
  line=${line:0:${COMP_POINT-${#line}}}
  for ((i = 0; i < ${#line}; i++)); do
    case $quote${line:i:1} in
      \\ | \"\\) ((++i)) ;;
      \$) if [[ ${line:i+1:1} == \' ]]; then COMPREPLY=(); fi ;; # $'...' has other rules
      \' | \") quote=${line:i:1} ;;
      \'\' | \"\") quote= ;;
    esac
  done
  # Bash expects only what follows that quote, or the last = or :, which are words of their own.
  [[ $quote && $typed == *"$quote${2-}" && $# -gt 1 ]] && typed=$2
  word=${typed//[\\\"\']/}
  [[ $word == [=:] ]] && word=
  head=${words[-1]%"$word"}
  # Others choose the names of keys: the shell must not run anything in them.
  for i in "${!COMPREPLY[@]}"; do
    word=${COMPREPLY[i]#"$head"}
    case $quote in
      \') word=${word//\'/\'\\\'\'} ;;
      \") word=${word//\\/\\\\} word=${word//\"/\\\"} word=${word//\$/\\\$} word=${word//\`/\\\`} ;;
      *) printf -v word %q "$word" ;;
    esac
    COMPREPLY[i]=$word
    # Within double quotes, ! stands for an earlier command, and can't be escaped.
    if [[ $quote == \" && $word == *!* ]]; then unset 'COMPREPLY[i]'; fi
  done
  # A folder of keys goes on.
  if [[ ${#COMPREPLY[@]} == 1 && ${COMPREPLY[*]} == */ ]]; then compopt -o nospace 2>/dev/null; fi
}
complete -o default -F _kvctl kvctl
)";

constexpr std::string_view kZsh = R"(#compdef kvctl
# zsh completion of kvctl: source <(kvctl completion zsh), or as a file _kvctl in a folder of $fpath
_kvctl() {
  local -a lines described folders
  # kvctl may be an alias for a program that is not in $PATH.
  local line program=${aliases[kvctl]-}
  [[ $program == */* && -x $program ]] || program=kvctl
  lines=("${(@f)$(command "$program" __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
  for line in $lines; do
    if [[ ${line%%$'\t'*} == */ ]]; then
      folders+=("${line%%$'\t'*}")
    else
      described+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}")
    fi
  done
  # A folder of keys goes on: no space follows it.
  if (( $#folders )); then compadd -S '' -- $folders; fi
  if (( $#described )); then
    _describe kvctl described
  elif (( ! $#folders )); then
    _files
  fi
}
if [ "$funcstack[1]" = _kvctl ]; then
  _kvctl "$@"
else
  compdef _kvctl kvctl
fi
)";

constexpr std::string_view kFish = R"(# fish completion of kvctl: kvctl completion fish | source
function __kvctl_complete
    set -l words (commandline -opc) (commandline -ct)
    set -e words[1]
    if command -q kvctl
        command kvctl __complete $words 2>/dev/null
    else # an alias
        kvctl __complete $words 2>/dev/null
    end
end
complete -c kvctl -f -a '(__kvctl_complete)'
)";

}  // namespace

std::vector<std::string_view> flags_with_values() {
  std::vector<std::string_view> flags;
  for (const FlagValues& known : known_values()) flags.push_back(known.flag);
  return flags;
}

std::vector<Candidate> complete(const Command& root, const std::vector<std::string>& words) {
  const auto [path, open, only_arguments, arguments] = typed_so_far(root, words);
  const std::string begun = words.empty() ? "" : words.back();
  if (open != nullptr) return values_of(*open, begun, "");
  if (only_arguments) return {};
  std::vector<Candidate> candidates;
  if (begun.starts_with('-')) {
    if (const size_t equals = begun.find('='); equals != begun.npos) {
      const Flag* flag = find_flag(path, std::string_view(begun).substr(0, equals));
      if (flag == nullptr) return {};
      return values_of(*flag, std::string_view(begun).substr(equals + 1), begun.substr(0, equals + 1));
    }
    for (auto command = path.rbegin(); command != path.rend(); ++command) {
      for (const Flag& flag : (*command)->flags.all()) {
        std::string name = "--" + flag.name;
        if (name.starts_with(begun)) candidates.push_back({std::move(name), flag.usage});
      }
    }
    return candidates;
  }
  for (const auto& child : path.back()->children) {
    if (child->name.starts_with(begun)) candidates.push_back({child->name, child->summary});
  }
  return candidates;
}

Asked asked_for(const Command& root, const std::vector<std::string>& words) {
  const Typed typed = typed_so_far(root, words);
  const std::string_view begun = words.empty() ? std::string_view() : words.back();
  if (typed.only_arguments || (typed.open == nullptr && begun.starts_with('-'))) return Asked::kNothing;
  const std::string_view name = typed.open != nullptr ? std::string_view(typed.open->name)
                                                      : argument_name(typed.path.back()->arguments, typed.arguments);
  if (typed.open != nullptr && name == "context") return Asked::kContext;
  if (typed.open != nullptr) return name == "prefix" ? Asked::kKey : Asked::kNothing;
  if (name == "context") return Asked::kContext;
  return name.starts_with("key") || name == "prefix" || name == "range_end" ? Asked::kKey : Asked::kNothing;
}

void print_candidates(const std::vector<Candidate>& candidates, std::ostream& out) {
  for (const auto& [word, description] : candidates) out << word << '\t' << description << '\n';
}

std::string_view completion_script(std::string_view shell) {
  if (shell == "bash") return kBash;
  if (shell == "zsh") return kZsh;
  if (shell == "fish") return kFish;
  return {};
}

}  // namespace kv::kvctl
