#pragma once

#include <utility>

#include "client.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace testing {

/// Opens a client with its own in-memory database, for one test. The database lasts as long as the
/// client, and allows erasure.
inline auto open(Options options = {}) {
  options.addresses = {"memory:?allow_removal=lazy"};
  return Client::connect(options);
}

}  // namespace testing
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
