// The values of a scenario file: converts and compares integers, bytes and references.
#pragma once

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <stdexcept>
#include <string>
#include <utility>

#include <kimberlite/kimberlite.hpp>
#include <nlohmann/json.hpp>

namespace scenario {

using Json = nlohmann::json;

/// Holds every 64-bit number, signed or unsigned.
__extension__ using Integer = __int128;

/// An error in a scenario, or an expectation that is not met.
struct Mistake : std::runtime_error {
  using std::runtime_error::runtime_error;
};

/// Fails on an unknown key.
inline void only(const Json &object, std::initializer_list<std::string> known) {
  if (!object.is_object()) throw Mistake("it is not an object");
  for (const auto &[key, value] : object.items()) {
    if (std::find(known.begin(), known.end(), key) == known.end()) {
      throw Mistake("there is no key " + key + " here");
    }
  }
}

/// Returns the single JSON form of an integer.
inline Json integer(Integer value) {
  constexpr Integer safe = Integer{1} << 53;
  if (value >= -safe && value <= safe) return static_cast<std::int64_t>(value);
  std::string digits;
  for (Integer left = value < 0 ? -value : value; left > 0; left /= 10) {
    digits += static_cast<char>('0' + static_cast<int>(left % 10));
  }
  if (value < 0) digits += '-';
  std::reverse(digits.begin(), digits.end());
  return {{"int", digits}};
}

/// Returns the integer in a JSON value, if it is one.
inline std::optional<Integer> as_integer(const Json &value) {
  if (value.is_number_unsigned()) return value.get<std::uint64_t>();
  if (value.is_number_integer()) return value.get<std::int64_t>();
  if (!value.is_object() || !value.contains("int")) return std::nullopt;
  only(value, {"int"});
  Integer sum = 0;
  const auto digits = value["int"].get<std::string>();
  const bool negative = !digits.empty() && digits.front() == '-';
  for (std::size_t at = negative ? 1 : 0; at < digits.size(); ++at) {
    if (digits[at] < '0' || digits[at] > '9' || at > 30)
      throw Mistake(digits + " is not an integer");
    sum = 10 * sum + (digits[at] - '0');
  }
  return negative ? -sum : sum;
}

inline std::uint64_t unsigned_of(const Json &value) {
  const std::optional<Integer> number = as_integer(value);
  if (!number || *number < 0 || *number > UINT64_MAX) {
    throw Mistake(value.dump() + " is not a number from 0");
  }
  return static_cast<std::uint64_t>(*number);
}

inline std::int64_t signed_of(const Json &value) {
  const std::optional<Integer> number = as_integer(value);
  if (!number || *number < INT64_MIN || *number > INT64_MAX) {
    throw Mistake(value.dump() + " is not a signed number of 64 bits");
  }
  return static_cast<std::int64_t>(*number);
}

/// Returns the single JSON form of bytes.
inline Json hex(kimberlite::ByteView bytes) {
  // Events have up to 8 MiB, and without optimization every std::string method is a call.
  std::string text(2 * bytes.size(), '0');
  char *digit = text.data();
  for (const std::uint8_t byte : bytes) {
    *digit++ = "0123456789abcdef"[byte >> 4];
    *digit++ = "0123456789abcdef"[byte & 15];
  }
  return {{"hex", std::move(text)}};
}

/// Returns the bytes in a JSON value.
inline std::string bytes_of(const Json &value) {
  only(value, {"hex", "times"});
  const auto &digits = value.at("hex").get_ref<const std::string &>();
  auto next = [digit = digits.data()]() mutable {
    const char found = *digit++;
    if (found >= '0' && found <= '9') return found - '0';
    if (found >= 'a' && found <= 'f') return found - 'a' + 10;
    throw Mistake("hex has a character that is not a digit");
  };
  std::string all(digits.size() / 2, '\0');
  for (char *byte = all.data(), *end = byte + all.size(); byte != end; ++byte) {
    const int high = next();
    *byte = static_cast<char>((high * 16) + next());
  }
  const std::size_t size = all.size() * value.value("times", std::size_t{1});
  while (all.size() < size) all += all;
  all.resize(size);
  return all;
}

/// Resolves `$name`, `$name+1` or `$name-1`.
inline Json reference(const std::string &text, const Json &saved) {
  const std::size_t end = std::min(text.find_first_of("+-"), text.size());
  const std::string name = text.substr(1, end - 1);
  if (!saved.contains(name)) throw Mistake("nothing was saved as " + name);
  if (end == text.size()) return saved[name];
  const std::optional<Integer> base = as_integer(saved[name]);
  if (!base) throw Mistake(name + " is not a number");
  return integer(*base + std::stoll(text.substr(end)));
}

/// Returns a value with references replaced, and repeated bytes expanded.
inline Json resolve(const Json &value, const Json &saved) {
  if (value.is_string() && value.get_ref<const std::string &>().rfind('$', 0) == 0) {
    return reference(value, saved);
  }
  if (value.is_array()) {
    Json all = Json::array();
    for (const Json &one : value) all.push_back(resolve(one, saved));
    return all;
  }
  return value.is_object() && value.contains("times") ? hex(bytes_of(value)) : value;
}

/// An SQL parameter, and the memory that it refers to.
class Value {
 public:
  Value(const Json &value) : value_(value) {
    if (value.is_object() && value.contains("hex")) data_ = bytes_of(value);
    if (value.is_string()) data_ = value.get<std::string>();
  }

  operator kimberlite::Param() const {
    if (const std::optional<Integer> number = as_integer(value_)) {
      return static_cast<std::int64_t>(*number);
    }
    if (value_.is_null()) return nullptr;
    if (value_.is_boolean()) return value_.get<bool>();
    if (value_.is_string()) return data_;
    if (value_.contains("float")) {
      only(value_, {"float"});
      return value_["float"].get<double>();
    }
    return kimberlite::ByteView(data_);
  }

 private:
  Json value_;
  std::string data_;
};

/// Converts a cell of a result.
inline Json cell(const kimberlite::Value &value) {
  switch (value.type()) {
    case kimberlite::ValueType::Int64: return integer(value.as<std::int64_t>());
    case kimberlite::ValueType::Float64: return {{"float", value.as<double>()}};
    case kimberlite::ValueType::Bool: return value.as<bool>();
    case kimberlite::ValueType::String: return value.as<std::string>();
    case kimberlite::ValueType::Bytes: return hex(value.as<kimberlite::ByteView>());
    case kimberlite::ValueType::Null: break;
  }
  return nullptr;
}

/// Compares a result with an expectation.
inline void compare(const std::string &key, const Json &expected, const Json &result) {
  const auto field = [&](const std::string &suffix) {
    const bool fits = key.size() > suffix.size() &&
                      key.compare(key.size() - suffix.size(), suffix.size(), suffix) == 0;
    return fits ? key.substr(0, key.size() - suffix.size()) : std::string();
  };
  bool holds = false;
  std::string name = key;
  if (const std::string part = field("_contains"); !part.empty() && result.contains(part)) {
    const Json &actual = result[name = part];
    if (actual.is_array()) {
      holds = std::find(actual.begin(), actual.end(), expected) != actual.end();
    } else if (actual.is_string() && expected.is_string()) {
      holds = actual.get<std::string>().find(expected.get<std::string>()) != std::string::npos;
    }
  } else if (const std::string least = field("_at_least");
             !least.empty() && result.contains(least)) {
    const std::optional<Integer> actual = as_integer(result[name = least]);
    const std::optional<Integer> wanted = as_integer(expected);
    holds = actual && wanted && *actual >= *wanted;
  } else {
    holds = result.contains(key) && result[key] == expected;
  }
  if (!holds) {
    const std::string actual = result.contains(name) ? result[name].dump() : "not there";
    throw Mistake("expected_" + key + " is " + expected.dump().substr(0, 200) + ", but it is " +
                  actual.substr(0, 200));
  }
}

}  // namespace scenario
