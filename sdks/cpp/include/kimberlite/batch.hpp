#pragma once

#include <kimberlite-ffi.h>

#include <bitset>
#include <cstddef>
#include <cstdint>
#include <initializer_list>
#include <iterator>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <vector>

#include "attribute_columns.hpp"
#include "byte_buffer.hpp"
#include "byte_view.hpp"
#include "error.hpp"
#include "event.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

template <typename T>
inline constexpr bool has_attributes = std::is_base_of_v<NewEvent, T> || std::is_same_v<T, Event>;

template <typename T>
inline constexpr bool is_event =
    std::is_convertible_v<T, ByteView> || has_attributes<std::decay_t<T>>;

/// An element of a list in which events with and without attributes are mixed.
struct ListedEvent {
  template <typename Bytes>
    requires(std::is_convertible_v<const Bytes &, ByteView> && !has_attributes<Bytes>)
  ListedEvent(const Bytes &bytes) : data(bytes) {}
  ListedEvent(const NewEvent &event) noexcept : data(event.data), created(&event) {}
  ListedEvent(const Event &event) noexcept : data(event.data), read(&event) {}

  ByteView data;
  const NewEvent *created = nullptr;
  const Event *read = nullptr;
};

class PackedBatch;
class PackedTransaction;

}  // namespace internal

/// Events to append, packed for the library.
///
/// Lists and containers of strings, bytes, NewEvent or Event are converted implicitly:
/// `client.append(visits, {"a", "b"})`. To append often, clear and reuse a batch, which also reuses
/// its memory.
class Batch {
 public:
  /// Creates an empty batch.
  Batch() = default;

  /// Creates a batch from a list of events.
  Batch(std::initializer_list<ByteView> events) { add_all(events); }

  /// Creates a batch from a list in which some events have attributes. As a template, it leaves
  /// lists of only strings or bytes to the other constructor.
  template <typename = void>
  Batch(std::initializer_list<internal::ListedEvent> events) {
    add_all(events);
  }

  /// Creates a batch from a container of events, or from a Page.
  template <typename Events>
    requires internal::is_event<decltype(*std::begin(std::declval<const Events &>()))>
  Batch(const Events &events) {
    add_all(events);
  }

  /// Copies an event to the end of the batch.
  void add(ByteView event) {
    unpack();
    add_data(event);
  }

  /// Copies a NewEvent, or an Event that was read, with its attributes to the end of the batch.
  template <typename Attributed>
    requires internal::has_attributes<Attributed>
  void add(const Attributed &event) {
    unpack();
    add_attributes(event);
    add_data(event.data);
  }

  /// Reserves memory for a number of events with this total size.
  void reserve(std::size_t events, std::size_t bytes) {
    lengths_.reserve(events);
    data_.reserve(bytes);
    columns_.expect(events);
  }

  /// Removes all events, but keeps the memory.
  void clear() noexcept {
    data_.truncate(0);
    lengths_.clear();
    columns_.clear();
    is_packed_ = false;
    unfit_time_.reset();
  }

  /// The number of events.
  std::size_t size() const noexcept { return lengths_.size(); }
  /// Whether it is empty.
  bool empty() const noexcept { return lengths_.empty(); }
  /// The data of all events, concatenated.
  ByteView data() const noexcept {
    return {data_.view().data(), data_.size() - (is_packed_ ? columns_.bytes() : 0)};
  }
  /// The length of each event.
  const std::vector<std::uint32_t> &lengths() const noexcept { return lengths_; }

 private:
  friend class internal::PackedBatch;
  friend class internal::PackedTransaction;

  /// Removes the attribute values from the end of the data, so that an event can follow.
  void unpack() {
    if (is_packed_) {
      data_.truncate(data().size());
      is_packed_ = false;
    }
  }

  /// Copies the events of another batch to the end of this one.
  void extend(const Batch &other) {
    unpack();
    if (other.unfit_time_ && !unfit_time_) {
      unfit_time_ = size() + *other.unfit_time_;
    }
    columns_.extend(size(), other.columns_);
    data_.append(other.data());
    lengths_.insert(lengths_.end(), other.lengths_.begin(), other.lengths_.end());
  }

  template <typename Events>
  void add_all(const Events &events) {
    std::size_t count = 0;
    std::size_t bytes = 0;
    for (const auto &event : events) {
      count += 1;
      bytes += data_of(event).size() + attribute_bytes(event);
    }
    reserve(count, bytes);
    for (const auto &event : events) {
      add_attributes(event);
      add_data(data_of(event));
    }
    columns_.write_values(data_);
    is_packed_ = true;
  }

  void add_data(ByteView data) {
    data_.append(data);
    lengths_.push_back(internal::length_of(data));
  }

  /// The room to reserve for an event's attributes; 0 if that is not known without a lookup.
  template <typename T>
  static std::size_t attribute_bytes([[maybe_unused]] const T &event) {
    if constexpr (std::is_base_of_v<NewEvent, T>) {
      const auto length = [](Text text) { return text ? text->size() : 0; };
      return length(event.type) + length(event.subject) + length(event.event_id) +
             length(event.metadata) + sizeof(Timestamp);
    } else {
      return 0;
    }
  }

  template <typename T>
  static ByteView data_of(const T &event) {
    if constexpr (internal::has_attributes<T> || std::is_same_v<T, internal::ListedEvent>) {
      return event.data;
    } else {
      return event;
    }
  }

  /// Stores the attributes of the event that is added next.
  template <typename T>
  void add_attributes(const T &event) {
    if constexpr (std::is_same_v<T, internal::ListedEvent>) {
      if (event.created != nullptr) {
        add_attributes(*event.created);
      } else if (event.read != nullptr) {
        add_attributes(*event.read);
      }
    } else if constexpr (std::is_same_v<T, Event>) {
      add_values(event.type(), event.subject(), event.event_id(), event.time(), event.metadata());
    } else if constexpr (internal::has_attributes<T>) {
      add_values(event.type, event.subject, event.event_id, event.time, event.metadata);
    }
  }

  using Text = std::optional<std::string_view>;

  void add_values(Text type, Text subject, Text event_id, const EventTime &time, Text metadata) {
    columns_.add_text(KMB_ATTRIBUTE_TYPE, size(), type);
    columns_.add_text(KMB_ATTRIBUTE_SUBJECT, size(), subject);
    columns_.add_text(KMB_ATTRIBUTE_EVENT_ID, size(), event_id);
    columns_.add_time(KMB_ATTRIBUTE_TIME, size(), time.timestamp());
    columns_.add_text(KMB_ATTRIBUTE_METADATA, size(), metadata);
    if (!time.fits() && !unfit_time_) {
      unfit_time_ = size();
    }
  }

  internal::ByteBuffer data_;
  std::vector<std::uint32_t> lengths_;
  internal::NewColumns columns_;
  /// Whether `data_` ends with the values of the columns, so that an append need not copy it.
  bool is_packed_ = false;
  /// The first event with a time that cannot be stored. Appending reports it, because `add` has no
  /// result.
  std::optional<std::size_t> unfit_time_;
};

namespace internal {

/// Converts the expected offset for the library, and refuses the number that means any offset.
inline Result<std::uint64_t> expected(const std::optional<Offset> &offset) {
  if (offset == KMB_ANY_OFFSET) {
    return Error(ErrorCode::InvalidArgument,
                 "the expected offset is 2^64 - 1, but no stream is that long");
  }
  return offset.value_or(KMB_ANY_OFFSET);
}

/// A batch as `kmb_stream_append` takes it. Where possible, it is a view of the batch.
class PackedBatch {
 public:
  static Result<PackedBatch> of(const Batch &batch) {
    if (batch.unfit_time_) {
      return Error(ErrorCode::InvalidArgument, "event " + std::to_string(*batch.unfit_time_) +
                                                   "'s time must lie in the years 1678 to 2261");
    }
    return PackedBatch(batch);
  }

  ByteView data() const noexcept { return (data_.size() == 0 ? batch_->data_ : data_).view(); }
  const std::uint32_t *lengths() const noexcept {
    return attributes_ == 0 ? batch_->lengths().data() : lengths_.data();
  }
  std::uint32_t attributes() const noexcept { return attributes_; }

 private:
  explicit PackedBatch(const Batch &batch) : batch_(&batch), attributes_(batch.columns_.set()) {
    if (attributes_ == 0) {
      return;
    }
    lengths_.reserve(batch.size() * (1 + std::bitset<32>(attributes_).count()));
    lengths_.assign(batch.lengths_.begin(), batch.lengths_.end());
    batch.columns_.write_lengths(batch.size(), lengths_);
    if (!batch.is_packed_) {
      data_.reserve(batch.data_.size() + batch.columns_.bytes());
      data_.append(batch.data_.view());
      batch.columns_.write_values(data_);
    }
  }

  const Batch *batch_;
  std::uint32_t attributes_;
  ByteBuffer data_;
  std::vector<std::uint32_t> lengths_;
};

}  // namespace internal

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
