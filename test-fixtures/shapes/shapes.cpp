// Initializers and structured bindings that released headers accepted keep their meaning.
#include <cassert>
#include <cstdio>
#include <kimberlite/kimberlite.hpp>

using namespace kimberlite;
using namespace std::chrono_literals;

static void options() {
  // Commit 792be703 has the timeout in the tenth place, and c4f462cc has delete_empty there.
  const SetPolicyOptions older{{}, "a/", 1h, false, false, {}, false, false, true, 5s};
  assert(older.replace && !older.delete_empty && older.timeout == 5s);
  const SetPolicyOptions untimed{{}, {}, {}, false, false, {}, false, false, true, std::nullopt};
  assert(!untimed.delete_empty && !untimed.timeout);
  SetPolicyOptions newer{{}, "a/", 1h, false, false, {}, false, false, false, true, 5s};
  assert(newer.delete_empty == true && newer.timeout == 5s);
  bool *flag = &newer.delete_empty;
  *flag = false;
  assert(!newer.delete_empty);
  newer.delete_empty |= true;
  const auto &[stream, prefix, keep, locked, dry, after, whole, pack, replace, empty, timeout] =
      newer;
  assert(empty && timeout == 5s);
  const SetPolicyOptions named{.delete_empty = true, .timeout = 5s};
  assert(named.delete_empty && named.timeout == 5s);

  const WriteOptions write{7, {}, true, {}, 5s};
  const auto &[expected, key, idempotent, conditions, deadline, create, trace, position] = write;
  assert(expected == 7U && idempotent && deadline == 5s);
}

static void results() {
  // Initializers can omit what c4f462cc added. Structured bindings have only that commit's size.
  const ExpireResult older{1, 2, 3, {}, true, {}, 4};
  const ExpireResult newer{1, 2, 3, {}, true, {}, 4, 5};
  const auto [expired, bytes, kept, ranges, truncated, readers, position, deleted] = newer;
  assert(older.position == 4 && older.deleted_streams == 0 && position == 4 && deleted == 5);

  const ProvenEvent proven{1,  StreamId{2}, "s", 3,  {}, "d", "",   "",
                           "", "",          "",  "", "", "",  true, 4};
  const auto &[tenant, stream, name, offset, time, data, type, subject, id, event_time, metadata,
               writer, actor, purpose, rewritten, size, other_events, other_subjects] = proven;
  assert(size == 4 && other_events == 0 && other_subjects == 0);

  auto [first, count, appended_at, appended] = AppendResult{1, 2, {}, 3, Repeat::Yes};
  const auto [offsets, transacted_at, transacted] = TransactResult{{1}, {}, 2};
  assert(count == 2 && appended == 3 && transacted == 2);
}

int main() {
  options();
  results();
  std::puts("the shapes are unchanged");
}
