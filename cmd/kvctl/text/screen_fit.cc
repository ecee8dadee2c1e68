#include "kvctl/text/screen_fit.h"

#include <algorithm>
#include <vector>

namespace kv::kvctl {
namespace {

using Paragraph = std::vector<std::string_view>;

std::vector<Paragraph> paragraphs_of(std::string_view text) {
  std::vector<Paragraph> paragraphs(1);
  while (!text.empty()) {
    const std::string_view line = text.substr(0, text.find('\n'));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    if (line.empty()) {
      paragraphs.emplace_back();
    } else {
      paragraphs.back().push_back(line);
    }
  }
  std::erase(paragraphs, Paragraph());
  return paragraphs;
}

// The terminal continues a long line on the next row. Colours take no room.
size_t rows_of_line(std::string_view line, size_t columns) {
  size_t width = width_of(line);
  for (size_t at = line.find('\x1b'); at != line.npos; at = line.find('\x1b', at + 1)) {
    width -= std::min(line.find('m', at), line.size() - 1) + 1 - at;
  }
  return std::max<size_t>((width + columns - 1) / columns, 1);
}

// With a row after each paragraph.
size_t rows_of(const std::vector<Paragraph>& paragraphs, size_t columns) {
  size_t rows = paragraphs.size();
  for (const Paragraph& paragraph : paragraphs) {
    for (const std::string_view line : paragraph) rows += rows_of_line(line, columns);
  }
  return rows;
}

// Returns how many rows became free.
size_t drop_a_line(std::vector<Paragraph>& paragraphs, size_t important, size_t columns) {
  constexpr size_t kShortest = 2;  // a heading and a row
  Paragraph* chosen = &paragraphs.back();
  for (size_t i = important; i < paragraphs.size(); ++i) {
    if (paragraphs[i].size() > std::max(kShortest, chosen->size())) chosen = &paragraphs[i];
  }
  const size_t rows = rows_of_line(chosen->back(), columns);
  chosen->pop_back();
  if (!paragraphs.back().empty()) return rows;
  paragraphs.pop_back();
  return rows + 1;
}

}  // namespace

std::string fit_to_screen(std::string_view report, size_t important, std::string_view footer,
                          const Terminal& terminal) {
  std::vector<Paragraph> paragraphs = paragraphs_of(report);
  size_t rows = rows_of(paragraphs, terminal.columns) + rows_of(paragraphs_of(footer), terminal.columns);
  size_t dropped = 0;
  while (terminal.rows > 0 && !paragraphs.empty() && rows > terminal.rows) {
    rows -= drop_a_line(paragraphs, important, terminal.columns);
    ++dropped;
  }
  std::string text;
  for (const Paragraph& paragraph : paragraphs) {
    if (!text.empty()) text += '\n';
    for (const std::string_view line : paragraph) text.append(line) += '\n';
  }
  if (dropped > 0) text += "... " + std::to_string(dropped) + (dropped == 1 ? " more line" : " more lines");
  return text.append("\n").append(footer);
}

}  // namespace kv::kvctl
