#pragma once

#include <kimberlite-ffi.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <iterator>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <tuple>
#include <type_traits>
#include <utility>
#include <vector>

#include "bytes.hpp"
#include "error.hpp"
#include "page.hpp"
#include "receipt.hpp"
#include "time.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

namespace internal {

template <typename T>
inline constexpr bool always_false = false;

template <typename T>
struct IsOptional : std::false_type {};
template <typename T>
struct IsOptional<std::optional<T>> : std::true_type {};

template <typename T>
struct IsTime : std::false_type {};
template <typename Duration>
struct IsTime<Clock<Duration>> : std::true_type {};

/// Whether printing a float with some number of digits gives `value`. For example, 0.1f prints as
/// 0.1 or 0.100000001, although it equals neither.
inline bool prints_as(float number, double value) {
  for (int digits = std::numeric_limits<float>::digits10;
       digits < std::numeric_limits<double>::max_digits10; ++digits) {
    char text[32];
    std::snprintf(text, sizeof text, "%.*g", digits, static_cast<double>(number));
    if (std::strtod(text, nullptr) == value) {
      return true;
    }
  }
  return false;
}

}  // namespace internal

/// A value in a result. Views of text and bytes are valid as long as the result.
class Value {
 public:
  /// Creates the value at a position of a result. If a name does not identify a single column,
  /// `unfit` is that name; the column is then the first of several, or the one after the last.
  Value(const KmbQueryResult *result, std::size_t row, std::size_t column,
        std::string_view unfit = {}) noexcept
      : result_(result), row_(row), column_(column), unfit_(unfit) {}

  /// Whether the value is NULL.
  bool is_null() const noexcept {
    bool null = true;
    kmb_query_result_is_null(result_, row_, column_, &null, nullptr);
    return null;
  }

  /// Its type.
  ValueType type() const noexcept {
    KmbParamType type = KMB_PARAM_NULL;
    kmb_query_result_get_type(result_, row_, column_, &type, nullptr);
    return static_cast<ValueType>(type);
  }

#if KIMBERLITE_EXCEPTIONS
  /// Returns the value as an integer, a floating-point number, a boolean, std::string,
  /// std::string_view, ByteView, a vector of bytes, an enum (from its number), a time_point of
  /// std::chrono::system_clock, or an std::optional of these. Throws an error that names the
  /// column if the value has another type or does not fit. A float must hold the value exactly, or
  /// have the same decimal digits, as for 0.1; to round, read a double and cast it. A decimal
  /// is a string with its exact digits, the nearest double, or an integer if it is whole.
  ///
  /// A time is read from ISO 8601 text, or from an integer in the unit with which the column's name
  /// ends (`_ns`, `_us`, `_ms`), or else in seconds, like the column timestamp. It becomes the
  /// time_point whose unit contains it, as with std::chrono::floor.
  template <typename T>
  T as() const {
    return try_as<T>().value();
  }
#endif

  /// The same, but returns the error in the result.
  template <typename T>
  Result<T> try_as() const {
    if (!unfit_.empty()) {
      return Error(ErrorCode::InvalidArgument, unfit());
    }
    if constexpr (internal::IsOptional<T>::value) {
      // Unlike `is_null`, this fails for a cell that does not exist.
      const Result<bool> null = read<bool>(kmb_query_result_is_null);
      if (!null) {
        return null.error();
      }
      if (*null) {
        return T(std::nullopt);
      }
      Result<typename T::value_type> found = try_as<typename T::value_type>();
      return found ? Result<T>(T(*std::move(found))) : Result<T>(found.error());
    } else if constexpr (std::is_same_v<T, bool>) {
      return read<bool>(kmb_query_result_get_bool);
    } else if constexpr (std::is_integral_v<T>) {
      return integer<T>();
    } else if constexpr (std::is_same_v<T, float>) {
      return single();
    } else if constexpr (std::is_floating_point_v<T>) {
      Result<double> found = read<double>(kmb_query_result_get_f64);
      return found ? Result<T>(static_cast<T>(*found)) : Result<T>(found.error());
    } else if constexpr (std::is_same_v<T, std::string> || std::is_same_v<T, std::string_view>) {
      return piece<T, const char *>(kmb_query_result_get_text);
    } else if constexpr (std::is_enum_v<T>) {
      Result<std::underlying_type_t<T>> found = integer<std::underlying_type_t<T>>();
      return found ? Result<T>(static_cast<T>(*found)) : Result<T>(found.error());
    } else if constexpr (internal::IsTime<T>::value) {
      return time<typename T::duration>();
    } else if constexpr (internal::is_bytes<T>) {
      return piece<T, const std::uint8_t *>(kmb_query_result_get_bytes);
    } else {
      static_assert(internal::always_false<T>, "SQL has no values of this type");
    }
  }

 private:
  std::string unfit() const {
    const std::size_t columns = result_ == nullptr ? 0 : result_->column_count;
    if (column_ < columns) {
      return "several columns are called " + std::string(unfit_) +
             "; give each its own name with AS, or use an index";
    }
    std::string text = "the result has no column " + std::string(unfit_) + "; it has";
    for (std::size_t column = 0; column < columns; ++column) {
      text += (column == 0 ? " " : ", ") + name(column);
    }
    return text;
  }

  std::string name(std::size_t column) const {
    const char *name = "";
    std::size_t length = 0;
    kmb_query_result_column_name(result_, column, &name, &length, nullptr);
    return {name, length};
  }

  template <typename Duration>
  Result<internal::Clock<Duration>> time() const {
    std::optional<internal::Parts> found;
    if (type() == ValueType::String) {
      const Result<std::string_view> text = try_as<std::string_view>();
      found = text ? internal::parsed(*text) : std::nullopt;
    } else {
      const Result<std::int64_t> number = integer<std::int64_t>();
      if (!number) {
        return number.error();
      }
      found = internal::counted(*number, name(column_));
    }
    const auto made = found ? internal::in_unit<Duration>(*found) : std::nullopt;
    if (!made) {
      return Error(
          ErrorCode::InvalidArgument,
          "the column " + name(column_) +
              " does not hold a time: use text such as 2026-01-02T03:04:05Z, seconds since 1970, "
              "or an integer whose column names its unit with AS: …_ms, …_us or …_ns");
    }
    return *made;
  }

  template <typename T, typename Get>
  Result<T> read(Get get) const {
    T value{};
    KmbDetail *detail = nullptr;
    const KmbError error = get(result_, row_, column_, &value, &detail);
    return error == KMB_OK ? Result<T>(value) : Result<T>(Error::take(error, detail));
  }

  template <typename T>
  Result<T> integer() const {
    std::int64_t value = 0;
    const KmbError error = kmb_query_result_get_i64(result_, row_, column_, &value);
    if (error != KMB_OK) {
      return Error::last(error);
    }
    const T cast = static_cast<T>(value);
    if (static_cast<std::int64_t>(cast) != value || (std::is_unsigned_v<T> && value < 0)) {
      return does_not_fit("the requested integer type");
    }
    return cast;
  }

  Result<float> single() const {
    const Result<double> value = read<double>(kmb_query_result_get_f64);
    if (!value) {
      return value.error();
    }
    static_assert(std::numeric_limits<float>::is_iec559, "an overflow must give infinity");
    const auto cast = static_cast<float>(*value);
    if (static_cast<double>(cast) == *value ||
        (type() != ValueType::Int64 && internal::prints_as(cast, *value))) {
      return cast;
    }
    return does_not_fit("a float; read it as a double");
  }

  Error does_not_fit(const char *target) const {
    return {ErrorCode::InvalidArgument,
            "the value in the column " + name(column_) + " does not fit into " + target};
  }

  template <typename T, typename Data, typename Get>
  Result<T> piece(Get get) const {
    Data data = nullptr;
    std::size_t length = 0;
    KmbDetail *detail = nullptr;
    const KmbError error = get(result_, row_, column_, &data, &length, &detail);
    if (error != KMB_OK) {
      return Error::take(error, detail);
    }
    if constexpr (std::is_same_v<T, std::string_view> || std::is_same_v<T, ByteView>) {
      return T(data, length);
    } else {
      const auto *first = reinterpret_cast<const typename T::value_type *>(data);
      return T(first, first + length);
    }
  }

  const KmbQueryResult *result_;
  std::size_t row_;
  std::size_t column_;
  std::string_view unfit_;
};

/// One row of a result, valid as long as the result.
class Row {
 public:
  /// Creates the row at an index of a result.
  Row(const KmbQueryResult *result, std::size_t row) noexcept : result_(result), row_(row) {}

  /// The number of values.
  std::size_t size() const noexcept { return result_ == nullptr ? 0 : result_->column_count; }
  /// Returns the name of a column, given its index; valid as long as the result.
  std::string_view name(std::size_t column) const noexcept {
    const char *name = "";
    std::size_t length = 0;
    kmb_query_result_column_name(result_, column, &name, &length, nullptr);
    return {name, length};
  }
  /// Returns the value of a column, given its index, starting at 0.
  template <typename Integer>
    requires std::is_integral_v<Integer>
  Value operator[](Integer column) const noexcept {
    return {result_, row_, static_cast<std::size_t>(column)};
  }
  /// Returns the value of a column, given its name, which must live as long as the value. If
  /// several columns share the name, reading the value is an error.
  Value operator[](std::string_view column) const noexcept {
    const std::size_t found = find(column);
    const bool is_one = found < size() && find(column, found + 1) == size();
    return {result_, row_, found, is_one ? std::string_view() : column};
  }
  /// Returns the value of a column, given its name.
  Value operator[](const char *column) const noexcept { return (*this)[std::string_view(column)]; }

  /// Whether there is a column of this name.
  bool contains(std::string_view column) const noexcept { return find(column) < size(); }

 private:
  std::size_t find(std::string_view wanted, std::size_t column = 0) const noexcept {
    while (column < size() && name(column) != wanted) {
      ++column;
    }
    return column;
  }

  const KmbQueryResult *result_;
  std::size_t row_;
};

/// A column of a result.
struct Column {
  /// Its name or alias.
  std::string name;
  /// INTEGER, REAL, TEXT or BLOB if it comes straight from a table; otherwise empty.
  std::string declared_type;
};

/// Assigns a column to a member, to read rows as structs:
///
/// ```cpp
/// struct Visit {
///   std::int64_t id;
///   std::string reason;
///   static constexpr std::tuple columns{kimberlite::Field{"id", &Visit::id},
///                                       kimberlite::Field{"reason", &Visit::reason}};
/// };
/// ```
template <typename Struct, typename Member>
struct Field {
  /// The column's name.
  std::string_view name;
  /// The member.
  Member Struct::*member;
};

/// Creates a Field from a string literal.
template <typename Struct, typename Member>
Field(const char *, Member Struct::*) -> Field<Struct, Member>;

namespace internal {

template <typename T>
concept has_columns = requires { T::columns; };

/// Assigns a value to a member; keeps the first error.
template <typename T>
bool fill(T &target, const Value &value, std::optional<Error> &error) {
  static_assert(!std::is_same_v<T, std::string_view> && !std::is_same_v<T, ByteView>,
                "the row outlives the memory of a view; use std::string or a vector of bytes");
  Result<T> found = value.try_as<T>();
  if (found) {
    target = *std::move(found);
  } else if (!error) {
    error = found.error();
  }
  return !error;
}

template <typename T, std::size_t... Index>
void fill_tuple(T &row, const Row &from, std::optional<Error> &error,
                std::index_sequence<Index...>) {
  (fill(std::get<Index>(row), from[Index], error) && ...);
}

/// Converts a row to a struct with columns, to a tuple, or to its only value.
template <typename First, typename... More>
struct Typed {
  using type = std::conditional_t<sizeof...(More) == 0, First, std::tuple<First, More...>>;
  static constexpr bool by_name = has_columns<First>;

  static Result<type> of(const Row &row) {
    type made{};
    std::optional<Error> error;
    if constexpr (has_columns<First>) {
      std::apply(
          [&](const auto &...fields) {
            (fill(made.*fields.member, row[fields.name], error) && ...);
          },
          First::columns);
    } else if constexpr (sizeof...(More) == 0) {
      fill(made, row[0], error);
    } else {
      fill_tuple(made, row, error, std::index_sequence_for<First, More...>());
    }
    return error ? Result<type>(*error) : Result<type>(std::move(made));
  }
};

}  // namespace internal

/// The rows of a query. It owns the memory of its rows and values, and may outlive the client.
class QueryResult {
 public:
  /// Takes ownership of a result of the library.
  explicit QueryResult(KmbQueryResult *result) noexcept
      : result_(result, internal::Freed<kmb_query_result_free>()) {}

  /// Iterates over the rows.
  class Iterator {
   public:
    /// Several iterations are possible.
    using iterator_category = std::input_iterator_tag;
    /// A row.
    using value_type = Row;
    /// A number of rows.
    using difference_type = std::ptrdiff_t;
    /// There are no pointers: rows are created on access.
    using pointer = void;
    /// A row, by value.
    using reference = Row;

    /// Creates an empty iterator.
    Iterator() noexcept = default;
    /// Creates the row at an index of a result.
    Iterator(const KmbQueryResult *result, std::size_t row) noexcept : result_(result), row_(row) {}
    /// The row.
    Row operator*() const noexcept { return {result_, row_}; }
    /// Advances to the next item.
    Iterator &operator++() noexcept {
      ++row_;
      return *this;
    }
    /// Advances to the next item.
    Iterator operator++(int) noexcept {
      const Iterator old = *this;
      ++row_;
      return old;
    }
    /// Whether both are at the same position.
    friend bool operator==(Iterator left, Iterator right) noexcept {
      return left.row_ == right.row_;
    }

   private:
    const KmbQueryResult *result_ = nullptr;
    std::size_t row_ = 0;
  };

  /// The number of rows.
  std::size_t size() const noexcept {
    receipt_.confirm();
    return result_ ? result_->row_count - skipped_ : 0;
  }
  /// Whether it is empty.
  bool empty() const noexcept { return size() == 0; }
  /// Returns the row at an index below `size()`.
  Row operator[](std::size_t row) const noexcept { return {get(), skipped_ + row}; }
  /// The first row.
  Iterator begin() const noexcept { return {get(), skipped_}; }
  /// The position after the last row.
  Iterator end() const noexcept { return {result_.get(), skipped_ + size()}; }

  /// The columns in order.
  std::vector<Column> columns() const {
    std::vector<Column> columns(result_ ? result_->column_count : 0);
    for (std::size_t column = 0; column < columns.size(); ++column) {
      columns[column] = {text(kmb_query_result_column_name, column),
                         text(kmb_query_result_column_type, column)};
    }
    return columns;
  }

  /// Removes the first rows, at most all.
  void drop_front(std::size_t count) noexcept { skipped_ += (std::min)(count, size()); }

  /// The position that the rows reflect.
  Position position() const noexcept {
    Position position = 0;
    kmb_query_result_position(result_.get(), &position, nullptr);
    return position;
  }

  /// The result for functions of the C ABI, such as `kmb_query_result_arrow`; this object still
  /// owns it.
  const KmbQueryResult *get() const noexcept {
    receipt_.confirm();
    return result_.get();
  }

  /// Converts every row: to a struct that names its columns (see Field), to a single value, or to a
  /// tuple of the values in order. If a value does not match its type, that is the error.
  template <typename... Types>
  Result<std::vector<typename internal::Typed<Types...>::type>> try_as() const {
    constexpr std::size_t types = sizeof...(Types);
    const std::size_t columns = Row(result_.get(), 0).size();
    if (!internal::Typed<Types...>::by_name && columns != types) {
      return Error(ErrorCode::InvalidArgument, "the result has " + std::to_string(columns) +
                                                   " columns, but " + std::to_string(types) +
                                                   " types were given");
    }
    std::vector<typename internal::Typed<Types...>::type> rows;
    rows.reserve(size());
    for (const Row row : *this) {
      auto made = internal::Typed<Types...>::of(row);
      if (!made) {
        return made.error();
      }
      rows.push_back(*std::move(made));
    }
    return rows;
  }

#if KIMBERLITE_EXCEPTIONS
  /// The same, but throws the error.
  template <typename... Types>
  std::vector<typename internal::Typed<Types...>::type> as() const {
    return try_as<Types...>().value();
  }
#endif

 private:
  friend class internal::Buffer<QueryResult>;

  /// Shares the memory of another result, without its first rows.
  QueryResult(const QueryResult &other, std::size_t skip) noexcept
      : result_(other.result_), skipped_(other.skipped_ + skip) {}

  template <typename Get>
  std::string text(Get read, std::size_t column) const {
    const char *found = "";
    std::size_t length = 0;
    read(result_.get(), column, &found, &length, nullptr);
    return {found, length};
  }

  std::shared_ptr<KmbQueryResult> result_;
  std::size_t skipped_ = 0;
  internal::Receipt receipt_;
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
