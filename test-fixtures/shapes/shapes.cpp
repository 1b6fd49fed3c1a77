// Initializers and structured bindings that released headers accepted keep their meaning.
#include <cassert>
#include <cstdio>
#include <kimberlite/kimberlite.hpp>

using namespace kimberlite;
using namespace std::chrono_literals;

static void options() {
  const SetPolicyOptions policy{{}, "a/", 1h, false, false, {}, false, false, false, true, 5s};
  const auto &[stream, prefix, keep, locked, dry, after, whole, pack, replace, empty, timeout] =
      policy;
  assert(empty && timeout == 5s);
  const SetPolicyOptions named{.delete_empty = true, .timeout = 5s};
  assert(named.delete_empty && named.timeout == 5s);

  const WriteOptions write{7, {}, true, {}, 5s};
  const auto &[expected, key, idempotent, conditions, deadline, create, trace, position] = write;
  assert(expected == 7U && idempotent && deadline == 5s);
}

static void results() {
  const ExpireResult result{1, 2, 3, {}, true, {}, 4, 5};
  const auto [expired, bytes, kept, ranges, truncated, readers, position, deleted] = result;
  assert(position == 4 && deleted == 5);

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
