#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "error.hpp"
#include "page.hpp"
#include "stream_ref.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// The encoded arguments of an administrative call. The library validates their values.
class RecordWriter {
 public:
  const std::uint8_t *data() const noexcept {
    return reinterpret_cast<const std::uint8_t *>(record_.data());
  }
  std::size_t size() const noexcept { return record_.size(); }

  void add(std::string_view name, std::uint64_t value) { put(name, KMB_FIELD_NUMBER, value); }
  void add(std::string_view name, StreamId value) { add(name, value.value); }
  void add_stream(std::string_view id_field, const StreamRef &stream) {
    const auto &name = stream.name();
    name ? add("stream_name", *name) : add(id_field, stream.id());
  }
  void add(std::string_view name, std::chrono::milliseconds value) {
    add(name, static_cast<std::uint64_t>(value.count()));
  }
  void add(std::string_view name, std::string_view value) {
    put(name, KMB_FIELD_BYTES, value.size());
    record_ += value;
  }
  template <typename T>
  void add(std::string_view name, const std::vector<T> &values) {
    RecordWriter list;
    for (const T &value : values) {
      list.add("", value);
    }
    add(name, list.record_);
  }

 private:
  void put(std::string_view name, char kind, std::uint64_t number) {
    record_ += static_cast<char>(name.size());
    record_ += name;
    record_ += kind;
    for (unsigned shift = 0; shift < 64; shift += 8) {
      record_ += static_cast<char>(number >> shift);
    }
  }

  std::string record_;
};

/// Reads a result's fields in order. Those that the library lacks are zero or empty.
class RecordReader {
 public:
  explicit RecordReader(std::string_view record) noexcept : rest_(record) {}

  std::uint64_t number() noexcept {
    std::uint64_t value = 0;
    if (!rest_.empty()) {
      rest_.remove_prefix(static_cast<unsigned char>(rest_.front()) + 2U);
      for (unsigned shift = 0; shift < 64; shift += 8) {
        value |= std::uint64_t{static_cast<unsigned char>(rest_.front())} << shift;
        rest_.remove_prefix(1);
      }
    }
    return value;
  }

  std::string_view data() noexcept {
    const auto length = static_cast<std::size_t>(number());
    // NOLINTNEXTLINE(bugprone-suspicious-stringview-data-usage): the length is passed too.
    const std::string_view value(rest_.data(), length);
    rest_.remove_prefix(length);
    return value;
  }

  RecordReader nested() noexcept { return RecordReader(data()); }

  template <typename Read>
  auto elements(Read read) {
    std::vector<decltype(read(*this))> values;
    while (!rest_.empty()) {
      values.push_back(read(*this));
    }
    return values;
  }

 private:
  std::string_view rest_;
};

/// Decodes and frees a result.
template <typename T>
T take_record(KmbRecord *record, T (*read)(RecordReader)) {
  const std::unique_ptr<KmbRecord, Freed<kmb_record_free>> owned(record);
  return read(RecordReader({reinterpret_cast<const char *>(record->data), record->data_len}));
}

template <typename T>
Result<T> invoke_offline(std::uint32_t number, const RecordWriter &arguments,
                         T (*read)(RecordReader)) {
  KmbRecord *record = nullptr;
  KmbDetail *detail = nullptr;
  const KmbError error =
      kmb_invoke_offline(number, arguments.data(), arguments.size(), &record, &detail);
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  return take_record(record, read);
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
