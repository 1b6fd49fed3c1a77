#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "byte_buffer.hpp"
#include "byte_view.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// A length above 32 bits exceeds the limit anyway, and still does after this.
inline std::uint32_t length_of(ByteView bytes) noexcept {
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes.size(), UINT32_MAX));
}

/// The attributes of events that are to be appended, as the columns of the C ABI.
class NewColumns {
 public:
  /// Sets the number of events for which a column reserves memory when it gets its first value.
  void expect(std::size_t events) noexcept { expected_events_ = events; }

  void add_text(std::uint32_t attribute, std::size_t index, std::optional<std::string_view> text) {
    if (text && !text->empty()) {
      add(attribute, index, *text);
    }
  }

  void add_time(std::uint32_t attribute, std::size_t index, std::optional<Timestamp> time) {
    if (time) {
      auto rest = static_cast<std::uint64_t>(time->time_since_epoch().count());
      std::array<std::uint8_t, sizeof rest> little_endian{};
      for (std::uint8_t &byte : little_endian) {
        byte = static_cast<std::uint8_t>(rest);
        rest >>= 8;
      }
      add(attribute, index, little_endian);
    }
  }

  /// Adds the values of other events, the first of which gets the index `first`.
  void extend(std::size_t first, const NewColumns &other) {
    columns_.resize((std::max)(columns_.size(), other.columns_.size()));
    for (std::size_t attribute = 0; attribute < other.columns_.size(); ++attribute) {
      const Values &more = other.columns_[attribute];
      Values &column = columns_[attribute];
      if (!more.lengths.empty()) {
        column.data.append(more.data.view());
        column.lengths.resize(first);
        column.lengths.insert(column.lengths.end(), more.lengths.begin(), more.lengths.end());
      }
    }
  }

  void clear() noexcept {
    for (Values &column : columns_) {
      column.data.truncate(0);
      column.lengths.clear();
    }
  }

  /// The bits of the attributes that some event has.
  std::uint32_t set() const noexcept {
    std::uint32_t bits = 0;
    for (std::size_t attribute = 0; attribute < columns_.size(); ++attribute) {
      bits |= columns_[attribute].lengths.empty() ? 0 : std::uint32_t{1} << attribute;
    }
    return bits;
  }

  /// The size of all values.
  std::size_t bytes() const noexcept {
    std::size_t sum = 0;
    for (const Values &column : columns_) {
      sum += column.data.size();
    }
    return sum;
  }

  /// Appends the values of all columns.
  void write_values(ByteBuffer &data) const {
    for (const Values &column : columns_) {
      data.append(column.data.view());
    }
  }

  /// Appends `count` lengths for each column of `set()`.
  void write_lengths(std::size_t count, std::vector<std::uint32_t> &lengths) const {
    for (const Values &column : columns_) {
      if (!column.lengths.empty()) {
        const std::size_t end = lengths.size() + count;
        lengths.insert(lengths.end(), column.lengths.begin(), column.lengths.end());
        lengths.resize(end);
      }
    }
  }

 private:
  struct Values {
    ByteBuffer data;
    /// They end with the last event that has a value, so that other events cost nothing.
    std::vector<std::uint32_t> lengths;
  };

  void add(std::uint32_t attribute, std::size_t index, ByteView value) {
    if (columns_.size() <= attribute || columns_[attribute].lengths.size() != index) {
      start_at(attribute, index);
    }
    Values &column = columns_[attribute];
    column.data.append(value);
    column.lengths.push_back(length_of(value));
  }

  /// Creates a column if necessary, and marks the events before `index` that it lacks as absent.
  void start_at(std::uint32_t attribute, std::size_t index) {
    columns_.resize((std::max<std::size_t>)(columns_.size(), attribute + 1));
    columns_[attribute].lengths.reserve(expected_events_);
    columns_[attribute].lengths.resize(index);
  }

  /// Indexed by the attribute's number.
  std::vector<Values> columns_;
  std::size_t expected_events_ = 0;
};

/// The attributes and the origins of a page's events, in the library's memory.
struct PageColumns {
  KmbAttributes raw;
  /// Its count is 0 unless the page is from a filter or a follower.
  KmbOrigins origins;
  std::size_t count;

  /// Returns null if no event has either. Events point to the result, so it must not move with the
  /// Page.
  static std::unique_ptr<const PageColumns> of(const KmbPage *page) {
    KmbAttributes found{};
    KmbOrigins where{};
    if (kmb_page_attributes(page, &found, nullptr) != KMB_OK ||
        kmb_page_origins(page, &where, nullptr) != KMB_OK ||
        (found.attributes == 0 && where.count == 0)) {
      return nullptr;
    }
    return std::make_unique<const PageColumns>(PageColumns{found, where, page->count});
  }
};

/// The texts of a source, in the order of KmbOrigins.
enum class SourceText : std::uint8_t { Stream, WrittenBy, ActingFor, Purpose, Count };

/// One event's row in the columns of its page. A value is looked up when it is asked for.
class AttributeRow {
 public:
  constexpr AttributeRow() noexcept = default;
  AttributeRow(const PageColumns *columns, std::size_t index) noexcept
      : columns_(columns), index_(index) {}

  std::optional<std::string_view> text(std::uint32_t attribute) const noexcept {
    return text_of(value(attribute));
  }

  std::optional<Timestamp> time(std::uint32_t attribute) const noexcept {
    const ByteView bytes = value(attribute);
    if (bytes.empty()) {
      return std::nullopt;
    }
    std::uint64_t number = 0;
    for (std::size_t at = bytes.size(); at > 0; --at) {
      number = number << 8 | bytes.data()[at - 1];
    }
    return Timestamp(std::chrono::nanoseconds(static_cast<std::int64_t>(number)));
  }

  std::optional<Place> place_after() const noexcept {
    if (!has_origin()) {
      return std::nullopt;
    }
    const KmbOrigins &origins = columns_->origins;
    return Place{origins.positions[index_], StreamId{origins.stream_ids[origins.sources[index_]]},
                 origins.offsets[index_] + 1};
  }

  std::optional<std::string_view> source_text(SourceText which) const noexcept {
    if (!has_origin()) {
      return std::nullopt;
    }
    const KmbOrigins &origins = columns_->origins;
    const std::size_t at = static_cast<std::size_t>(SourceText::Count) * origins.sources[index_] +
                           static_cast<std::size_t>(which);
    return text_of(element(origins.text, origins.text_ends, at));
  }

 private:
  bool has_origin() const noexcept { return columns_ != nullptr && columns_->origins.count != 0; }

  static std::optional<std::string_view> text_of(ByteView bytes) noexcept {
    return bytes.empty() ? std::nullopt : std::optional(bytes.text());
  }

  static ByteView element(const std::uint8_t *data, const std::uint32_t *ends,
                          std::size_t at) noexcept {
    const std::uint32_t start = at == 0 ? 0 : ends[at - 1];
    return {data + start, ends[at] - start};
  }

  ByteView value(std::uint32_t attribute) const noexcept {
    if (columns_ == nullptr || (columns_->raw.attributes >> attribute & 1) == 0) {
      return {};
    }
    const KmbAttributes &raw = columns_->raw;
    std::size_t at = index_;
    for (std::uint32_t lower = 0; lower < attribute; ++lower) {
      at += (raw.attributes >> lower & 1) * columns_->count;
    }
    return element(raw.data, raw.ends, at);
  }

  const PageColumns *columns_ = nullptr;
  std::size_t index_ = 0;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
