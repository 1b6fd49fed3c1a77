#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>
#include <utility>
#include <vector>

#include "bytes.hpp"
#include "error.hpp"
#include "time.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// A parameter of a statement: an integer, a floating-point number, a boolean, text, bytes, a time
/// of std::chrono::system_clock, an enum (its number), nullptr, or an std::optional of these. For a
/// list, write `IN (SELECT value FROM json_each(?))` and pass it as JSON text. Text and bytes are
/// not copied: they must live until the call returns, as they do if they are written in its
/// arguments. A temporary std::string, such as `std::to_string(7)`, is kept.
class Param {
 public:
  /// NULL.
  Param(std::nullptr_t) noexcept { param_.type = KMB_PARAM_NULL; }

  /// An integer. SQL has signed 64-bit integers, so the call refuses a larger one.
  template <typename Integer>
    requires(std::is_integral_v<Integer> && !std::is_same_v<Integer, bool>)
  Param(Integer value) noexcept {
    if (!fits(value)) {
      problem_ = "is above 2^63 - 1, the largest SQL integer; pass it as text";
    }
    param_.type = KMB_PARAM_INT64;
    param_.value.i64 = static_cast<std::int64_t>(value);
  }

  /// A boolean; in SQL it is 0 or 1.
  template <typename Bool>
    requires std::is_same_v<Bool, bool>
  Param(Bool value) noexcept {
    param_.type = KMB_PARAM_BOOL;
    param_.value.boolean = value;
  }

  /// A single char is ambiguous: it could be text or a number.
  Param(char) = delete;

  /// A floating-point number.
  Param(double value) noexcept {
    param_.type = KMB_PARAM_FLOAT64;
    param_.value.f64 = value;
  }

  /// A stream's id.
  Param(StreamId id) noexcept : Param(id.value) {}

  /// Text, which must be UTF-8; a null pointer means NULL.
  template <internal::is_text Text>
  Param(const Text &text) noexcept {
    if constexpr (std::is_pointer_v<Text>) {
      if (text == nullptr) {
        return;
      }
    }
    set(KMB_PARAM_TEXT, std::string_view(text));
  }

  /// Temporary text, which is kept.
  Param(std::string &&text) : kept_(std::make_shared<const std::string>(std::move(text))) {
    set(KMB_PARAM_TEXT, std::string_view(*kept_));
  }

  /// Bytes.
  template <internal::is_bytes Bytes>
  Param(const Bytes &bytes) noexcept {
    set(KMB_PARAM_BYTES, bytes);
  }

  /// A time, as text that compares with the column timestamp.
  template <typename Duration>
  Param(std::chrono::time_point<std::chrono::system_clock, Duration> time)
      : Param(internal::iso(internal::parts_of(time))) {
    if (param_.value.bytes.len == 0) {
      problem_ = "is a time outside the years 0 to 9999";
    }
  }

  /// A date, as text such as 2026-01-02.
  Param(std::chrono::year_month_day date)
      : Param(internal::iso(internal::parts_of(std::chrono::sys_days(date))).substr(0, 10)) {
    if (!date.ok() || param_.value.bytes.len == 0) {
      problem_ = "is not a date in the years 0 to 9999";
    }
  }

  /// An enum, as its number.
  template <typename Enum>
    requires std::is_enum_v<Enum>
  Param(Enum value) noexcept : Param(static_cast<std::underlying_type_t<Enum>>(value)) {}

  /// A value that may be missing.
  template <typename T>
  Param(const std::optional<T> &value) noexcept : Param(nullptr) {
    if (value) {
      *this = Param(*value);
    }
  }

  /// The value for `:name`, `@name` or `$name`. Either all parameters are named, or none.
  static Param named(std::string_view name, Param value) {
    value.name_ = std::make_shared<const std::string>(name);
    return value;
  }

  /// The parameter's name; null if it is positional.
  const std::string *name() const noexcept { return name_.get(); }
  /// The parameter in the library's format.
  const KmbQueryParam &raw() const noexcept { return param_; }
  /// Whether SQL can represent the value.
  bool fits() const noexcept { return problem_ == nullptr; }
  /// What is wrong with the value; null if nothing is.
  const char *problem() const noexcept { return problem_; }

 private:
  template <typename Integer>
  static constexpr bool fits(Integer value) noexcept {
    if constexpr (std::is_unsigned_v<Integer> && sizeof(Integer) >= sizeof(std::int64_t)) {
      return value <= static_cast<std::uint64_t>((std::numeric_limits<std::int64_t>::max)());
    } else {
      return true;
    }
  }

  void set(KmbParamType type, ByteView bytes) noexcept {
    param_.type = type;
    param_.value.bytes = {bytes.data(), bytes.size()};
  }

  KmbQueryParam param_{KMB_PARAM_NULL, {}};
  std::shared_ptr<const std::string> kept_;
  std::shared_ptr<const std::string> name_;
  const char *problem_ = nullptr;
};

/// The parameters of a statement, in order, `{7, "check-up"}`, or by name:
/// `{Param::named("patient", 7)}`.
using Params = std::vector<Param>;

namespace internal {

/// Returns the parameters in the library's format.
inline Result<std::vector<KmbQueryParam>> raw_params(const Params &params) {
  std::vector<KmbQueryParam> raw;
  raw.reserve(params.size());
  for (const Param &param : params) {
    const std::string *name = param.name();
    if (!param.fits()) {
      const std::string label = name != nullptr ? *name : std::to_string(raw.size() + 1);
      return Error(ErrorCode::InvalidArgument, "parameter " + label + " " + param.problem());
    }
    if (name != nullptr) {
      raw.push_back({KMB_PARAM_NAME, Param(*name).raw().value});
    }
    raw.push_back(param.raw());
  }
  return raw;
}

}  // namespace internal

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
