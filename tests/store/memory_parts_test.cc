// The memtable's tree and the caches, beside containers of the standard library.
#include <gtest/gtest.h>

#include <deque>
#include <map>

#include "base/random.h"
#include "store/files/encoding.h"
#include "store/memtable/entry_tree.h"
#include "store/mvcc/head_cache.h"

namespace kv::store {
namespace {

// Keys that share long prefixes, are prefixes of each other, and end in zeros.
std::string tangled_key(Random& random) {
  std::string key(random.below(3) * 70, 'p');
  for (uint64_t n = random.below(14); n > 0; --n) key += "\0a\xff"[random.below(3)];
  return key;
}

TEST(EntryTree, Finds_the_neighbours_that_a_map_finds) {
  using Bound = EntryTree::Bound;
  Random random(1);
  EntryTree tree;
  EXPECT_TRUE(tree.first().empty() && tree.last().empty());
  std::deque<std::string> entries;
  std::map<EntryKey, const char*> model;
  const auto front = [](EntryTree::Entries found) -> const void* { return found.empty() ? nullptr : found.front(); };
  const auto back = [](EntryTree::Entries found) -> const void* { return found.empty() ? nullptr : found.back(); };
  const auto at = [&](auto it) -> const void* { return it == model.end() ? nullptr : it->second; };
  const auto before = [&](auto it) -> const void* { return it == model.begin() ? nullptr : std::prev(it)->second; };

  // Enough for four levels.
  for (uint64_t sequence = 1; sequence <= 150'000; ++sequence) {
    const std::string key = tangled_key(random);
    std::string& entry = entries.emplace_back();
    put_varint(&entry, key.size() + sizeof sequence);
    entry.append(key).append(reinterpret_cast<const char*>(&sequence), sizeof sequence);
    tree.insert(entry.data());
    model.emplace(EntryKey::of_entry(entry.data()), entry.data());

    const std::string other = tangled_key(random);
    const EntryKey wanted = random.one_in(2) ? EntryKey{other, random.below(sequence)}
                                             : EntryKey::of_entry(entries[random.below(sequence)].data());
    const auto low = model.lower_bound(wanted), high = model.upper_bound(wanted);
    ASSERT_EQ(front(tree.after(wanted, Bound::kInclusive)), at(low)) << sequence;
    ASSERT_EQ(front(tree.after(wanted, Bound::kExclusive)), at(high)) << sequence;
    ASSERT_EQ(back(tree.before(wanted, Bound::kInclusive)), before(high)) << sequence;
    ASSERT_EQ(back(tree.before(wanted, Bound::kExclusive)), before(low)) << sequence;
    ASSERT_EQ(back(tree.last()), before(model.end()));
  }
  auto expected = model.begin();
  for (auto run = tree.first(); !run.empty(); run = tree.after(EntryKey::of_entry(run.back()), Bound::kExclusive))
    for (const void* entry : run) ASSERT_EQ(entry, at(expected++));
  EXPECT_TRUE(expected == model.end());
}

TEST(HeadCache, Forgets_but_never_returns_an_old_value) {
  Random random(2);
  HeadCache cache(4096, 32);
  std::map<std::string, std::string> model;
  int hits = 0;
  for (int i = 0; i < 200'000; ++i) {
    const std::string key = std::to_string(random.below(200));
    if (const auto found = cache.find(key)) {
      ASSERT_TRUE(model.contains(key));
      ASSERT_EQ(*found, model[key]);
      ++hits;
    }
    if (random.one_in(10)) {
      cache.erase(key);
      model.erase(key);
    } else {
      // Some are too large for this cache.
      cache.set(key, model[key] = std::to_string(i) + std::string(random.below(random.one_in(20) ? 900 : 4), 'v'));
    }
  }
  EXPECT_GT(hits, 50'000);
}

TEST(ReadCache, Takes_nothing_that_was_read_before_a_change) {
  ReadCache cache(1 << 20);
  std::string record;
  uint64_t ticket = 0;
  ASSERT_FALSE(cache.find("key", &record, &ticket));
  cache.erase("key");
  cache.add("key", "old", ticket);
  ASSERT_FALSE(cache.find("key", &record, &ticket));
  cache.add("key", "new", ticket);
  ASSERT_TRUE(cache.find("key", &record, &ticket));
  EXPECT_EQ(record, "new");
}

}  // namespace
}  // namespace kv::store
