#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <string>
#include <vector>

#include "named_reader.hpp"
#include "record.hpp"
#include "types.hpp"

// Decodes the results of generated calls whose types are not generated.
namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

inline void read_nothing(RecordReader /*r*/) {}
inline bool read_bool(RecordReader r) { return r.number() != 0; }
inline std::uint64_t read_u64(RecordReader r) { return r.number(); }
inline std::string read_string(RecordReader r) { return std::string(r.data()); }

inline Hash read_hash(RecordReader &r) {
  Hash hash;
  r.data().copy(reinterpret_cast<char *>(hash.bytes.data()), hash.bytes.size());
  return hash;
}

inline std::vector<std::uint64_t> read_u64_list(RecordReader list) {
  return list.elements([](RecordReader &element) { return element.number(); });
}

inline std::vector<ReaderInfo> read_reader_info_list(RecordReader list) {
  return list.elements([](RecordReader &element) {
    RecordReader r = element.nested();
    ReaderInfo info;
    info.name = r.data();
    info.principal = r.data();
    RecordReader at = r.nested();
    info.place = Place{at.number(), StreamId{at.number()}, at.number()};
    info.is_active = r.number() != 0;
    info.lag_events = r.number();
    info.lag = std::chrono::milliseconds(r.number());
    return info;
  });
}

inline std::vector<StreamInfo> read_stream_info_list(RecordReader list) {
  return list.elements([](RecordReader &element) {
    RecordReader r = element.nested();
    StreamInfo info;
    info.stream_id = StreamId{r.number()};
    info.name = r.data();
    info.data_class = static_cast<DataClass>(r.number());
    info.next_offset = r.number();
    info.created = time_of(r.number());
    info.last_timestamp = time_of(r.number());
    info.data_bytes = r.number();
    info.head = read_hash(r);
    return info;
  });
}

inline Verification read_verification(RecordReader r) {
  Verification found;
  found.valid = r.number() != 0;
  found.count = r.number();
  if (const Offset bad = r.number(); bad != KMB_NO_OFFSET) {
    found.first_bad_offset = bad;
  }
  found.head = read_hash(r);
  found.position = r.number();
  return found;
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
