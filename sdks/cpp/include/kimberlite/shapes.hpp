// Lets structs gain members without breaking initializers or structured bindings.
#pragma once

#include <cstddef>
#include <tuple>
#include <type_traits>
#include <utility>

#include "types.hpp"

/// @cond
namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

/// As a private base, prevents positional initializers and structured bindings.
struct Extensible {
  char reserved = 0;
};

/// Specialized by KIMBERLITE_BINDINGS.
template <typename Type>
struct Bindings {};

}  // namespace internal

template <std::size_t Index, typename Type,
          typename Members = typename internal::Bindings<std::decay_t<Type>>::Members>
auto &get(Type &&value) noexcept {
  return std::get<Index>(Members::tie(value));
}

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite

/// Limits the structured bindings of a struct to the listed members of `value`.
#define KIMBERLITE_BINDINGS(Type, count, ...)                                               \
  template <>                                                                               \
  struct kimberlite::internal::Bindings<kimberlite::Type> {                                 \
    using Members = Bindings;                                                               \
    template <typename Value>                                                               \
    static auto tie(Value &value) noexcept {                                                \
      return std::tie(__VA_ARGS__);                                                         \
    }                                                                                       \
  };                                                                                        \
  template <>                                                                               \
  struct std::tuple_size<kimberlite::Type> : std::integral_constant<std::size_t, count> {}; \
  template <std::size_t Index>                                                              \
  struct std::tuple_element<Index, kimberlite::Type>                                        \
      : std::decay<decltype(kimberlite::get<Index>(std::declval<kimberlite::Type>()))> {}
/// @endcond
