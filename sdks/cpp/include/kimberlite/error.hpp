#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <exception>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "generated.hpp"
#include "mode.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// Identifies an append whose outcome is unknown, or makes an append repeatable.
struct AppendKey {
  /// The id of the producer, from `open_producer` or from an Error.
  std::uint64_t producer_id = 0;
  /// The producer's number for this append, from 1.
  std::uint64_t sequence = 0;
};

/// The error of a call. It is thrown as a subclass, such as StreamNotFoundError, or returned in a
/// Result. Copying it is cheap and cannot fail.
class Error : public std::exception {
 public:
  /// Creates an error, for tests.
  Error(ErrorCode code, std::string_view detail) : Error(code, detail, {}) {}

  /// The error's number, the same in every language.
  ErrorCode code() const noexcept { return state_->code; }
  /// The error's name, such as STREAM_NOT_FOUND, the same in every language.
  const char *name() const noexcept { return kmb_error_name(static_cast<KmbError>(code())); }
  /// What to do about it.
  const char *remedy() const noexcept { return kmb_error_remedy(static_cast<KmbError>(code())); }
  /// The address of the page with its causes and remedies.
  std::string help_url() const { return std::string(error_pages) + name() + ".html"; }
  /// The name, the number, what it means, and the detail.
  const char *what() const noexcept override { return state_->text.c_str(); }
  /// Which field or limit was wrong, and how. It never contains a token, event data or a
  /// parameter's value.
  std::string_view detail() const noexcept {
    return std::string_view(state_->text).substr(state_->detail_at);
  }
  /// The cause, where the error has several. Use it instead of matching the detail.
  ErrorReason reason() const noexcept { return state_->more.reason; }
  /// Whether a new call may succeed later, without the risk of doing anything twice.
  bool retryable() const noexcept { return state_->more.retryable; }
  /// How long to wait before trying again; 0 if there is no recommendation.
  std::chrono::milliseconds retry_after() const noexcept { return state_->more.retry_after; }
  /// Depending on the code, the actual next offset, the byte offset in the statement, or the limit;
  /// otherwise 0.
  std::uint64_t value() const noexcept { return state_->more.value; }
  /// The stream of an OFFSET_MISMATCH or EVENT_ID_CONFLICT; otherwise nothing.
  std::optional<StreamId> stream_id() const noexcept {
    const std::uint64_t id = state_->more.stream_id;
    return id == 0 ? std::nullopt : std::optional(StreamId{id});
  }
  /// If a write was sent and its outcome is unknown, the key for `WriteOptions::key` with which to
  /// retry it; otherwise nothing.
  const std::optional<AppendKey> &append_key() const noexcept { return state_->more.append_key; }

  /// Creates an error from a code and a detail of the library, and frees the detail.
  static Error take(KmbError error, KmbDetail *detail) {
    Error made = of(error, detail);
    kmb_detail_free(detail);
    return made;
  }

  /// Creates the error of a function that stores its detail in thread-local memory.
  static Error last(KmbError error) { return of(error, kmb_last_error_detail()); }

 private:
  template <typename T>
  friend class Result;

  /// Creates an empty error, for a Result that has a value.
  Error() noexcept = default;

  struct More {
    bool retryable = false;
    std::chrono::milliseconds retry_after{0};
    std::uint64_t value = 0;
    std::optional<AppendKey> append_key{};
    std::uint64_t stream_id = 0;
    ErrorReason reason = ErrorReason::Unspecified;
  };

  struct State {
    ErrorCode code;
    std::string text;
    std::size_t detail_at;
    More more;
  };

  Error(ErrorCode code, std::string_view detail, More more) {
    const auto number = static_cast<KmbError>(code);
    std::string text = kmb_error_name(number);
    text += " (" + std::to_string(number) + "): " + kmb_error_message(number) + " ";
    const std::size_t detail_at = text.size();
    text += detail;
    state_ = std::make_shared<const State>(State{code, std::move(text), detail_at, more});
  }

  static Error of(KmbError error, const KmbDetail *detail) {
    const auto code = static_cast<ErrorCode>(error);
    if (detail == nullptr) {
      return {code, "", More{}};
    }
    More more{(detail->flags & KMB_DETAIL_RETRYABLE) != 0,
              std::chrono::milliseconds(detail->retry_after_ms), detail->value, std::nullopt,
              kmb_detail_stream_id(detail)};
    more.reason = static_cast<ErrorReason>(kmb_detail_reason(detail));
    if ((detail->flags & KMB_DETAIL_OUTCOME_UNKNOWN) != 0) {
      more.append_key = AppendKey{detail->key_producer_id, detail->key_sequence};
    }
    return {code, std::string_view(detail->message, detail->message_len), more};
  }

  std::shared_ptr<const State> state_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

#if KIMBERLITE_EXCEPTIONS
#include "exceptions.hpp"
#endif

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// A value or an error. Accessing the one that it does not have ends the program.
template <typename T>
class [[nodiscard]] Result {
 public:
  /// Creates a successful result.
  Result(T value) : value_(std::move(value)) {}
  /// Creates a failed result.
  Result(Error error) noexcept : error_(std::move(error)) {}

  /// Whether there is a value.
  bool has_value() const noexcept { return value_.has_value(); }
  /// Whether there is a value.
  explicit operator bool() const noexcept { return has_value(); }

  /// The value.
  T &operator*() & noexcept { return *found(); }
  /// The value.
  const T &operator*() const & noexcept { return *found(); }
  /// The value, moved out of the result.
  T operator*() && { return std::move(*found()); }
  /// The value's members.
  T *operator->() noexcept { return found(); }
  /// The value's members.
  const T *operator->() const noexcept { return found(); }

  /// The error.
  const Error &error() const noexcept {
    if (has_value()) {
      std::terminate();
    }
    return error_;
  }

#if KIMBERLITE_EXCEPTIONS
  /// Returns the value, or throws the error.
  T value() && {
    if (!has_value()) {
      raise(error_);
    }
    return *std::move(value_);
  }
#endif

 private:
  T *found() noexcept { return const_cast<T *>(std::as_const(*this).found()); }

  const T *found() const noexcept {
    if (!has_value()) {
      std::terminate();
    }
    return &*value_;
  }

  std::optional<T> value_;
  Error error_;
};

/// Success, or an error.
template <>
class [[nodiscard]] Result<void> {
 public:
  /// Creates a successful result.
  Result() noexcept = default;
  /// Creates a failed result.
  Result(Error error) noexcept : error_(std::move(error)) {}

  /// Whether it succeeded.
  bool has_value() const noexcept { return error_.state_ == nullptr; }
  /// Whether it succeeded.
  explicit operator bool() const noexcept { return has_value(); }
  /// The error.
  const Error &error() const noexcept {
    if (has_value()) {
      std::terminate();
    }
    return error_;
  }

#if KIMBERLITE_EXCEPTIONS
  /// Throws the error, if there is one.
  void value() const {
    if (!has_value()) {
      raise(error_);
    }
  }
#endif

 private:
  Error error_;
};

#if KIMBERLITE_EXCEPTIONS
/// Calls return their value and throw errors.
struct Throws {
  /// What a call returns.
  template <typename T>
  using Returned = T;

  /// Converts a result for the caller.
  template <typename T>
  // NOLINTNEXTLINE(performance-unnecessary-value-param): only Result<void> has nothing to move.
  static T give(Result<T> result) {
    return std::move(result).value();
  }
};
#endif

/// Calls return a Result.
struct Returns {
  /// What a call returns.
  template <typename T>
  using Returned = Result<T>;

  /// Converts a result for the caller.
  template <typename T>
  static Result<T> give(Result<T> result) {
    return result;
  }
};

namespace internal {

#if KIMBERLITE_EXCEPTIONS
using DefaultFailures = Throws;
#else
using DefaultFailures = Returns;
#endif

}  // namespace internal

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
