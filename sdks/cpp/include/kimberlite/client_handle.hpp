#pragma once

#include <kimberlite-ffi.h>

#include <atomic>
#include <memory>
#include <string_view>
#include <utility>

#include "error.hpp"
#include "page.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

using OwnedClient = std::unique_ptr<KmbClient, Freed<kmb_client_disconnect>>;

/// Whether a connected client is closed, after which buffered events and rows are not delivered.
using ClosedFlag = std::shared_ptr<std::atomic<bool>>;

/// A client of the library, which is closed when its last user is gone.
struct ClientHandle {
  ~ClientHandle() { mark_closed(); }

  void mark_closed() const noexcept {
    if (!connected) {
      *closed = true;
    }
  }

  /// For a client that acts for a person: the connected one, which stays open for it.
  std::shared_ptr<const ClientHandle> connected;
  OwnedClient client;
  ClosedFlag closed;
};

using SharedClient = std::shared_ptr<const ClientHandle>;

inline SharedClient share(KmbClient *client, SharedClient connected = nullptr) {
  auto handle = std::make_shared<ClientHandle>();
  handle->client.reset(client);
  handle->closed = connected ? connected->closed : std::make_shared<std::atomic<bool>>(false);
  handle->connected = std::move(connected);
  return handle;
}

/// Returns `client` on behalf of a person. It keeps the connected client behind `owner`, if any.
inline Result<SharedClient> acting_for(KmbClient *client, const SharedClient &owner,
                                       std::string_view user, std::string_view purpose) {
  KmbClient *acting = nullptr;
  KmbDetail *detail = nullptr;
  const KmbError error = kmb_client_acting_for(client, user.data(), user.size(), purpose.data(),
                                               purpose.size(), &acting, &detail);
  if (error != KMB_OK) {
    return Error::take(error, detail);
  }
  return share(acting, owner && owner->connected ? owner->connected : owner);
}

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
