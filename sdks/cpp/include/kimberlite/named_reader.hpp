#pragma once

#include <kimberlite-ffi.h>

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>

#include "call_options.hpp"
#include "error.hpp"
#include "event.hpp"
#include "feeds.hpp"
#include "requests.hpp"
#include "types.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {

/// Information about a named reader.
struct ReaderInfo {
  /// Its name.
  std::string name;
  /// The principal to whom it belongs.
  std::string principal;
  /// Where it goes on.
  Place place;
  /// The events from there on in the streams that it follows, of any type and subject.
  std::uint64_t lag_events = 0;
  /// How long ago the first of them was committed; 0 without any.
  std::chrono::milliseconds lag{0};
  /// Whether it has an owner whose lease lasts.
  bool is_active = false;
};

namespace internal {

inline Error event_without_place() {
  return {ErrorCode::InvalidArgument,
          "the event has no place, because it is from a plain read or subscription; commit one "
          "that the reader has delivered"};
}

}  // namespace internal

/// A subscription whose place the database keeps under a name. Created by `reader`.
///
/// The next owner gets every event after the last commit, so an event may come twice. Closing or
/// destroying the reader lets that owner begin at once.
template <typename Failures>
class BasicNamedReader : public BasicSubscription<Failures> {
 public:
  /// Takes ownership of a named reader of the library.
  using BasicSubscription<Failures>::BasicSubscription;

  /// Stores that an event and all before it are handled, and returns once that is durable. The
  /// error is READER_TAKEN if the reader has another owner by now.
  typename Failures::template Returned<void> commit(const Event &event,
                                                    const CallOptions &options = {}) {
    const std::optional<Place> place = event.place_after();
    return place ? commit(*place, options)
                 : Failures::give(Result<void>(internal::event_without_place()));
  }

  /// Stores that all events before a place are handled. A place before the stored one changes
  /// nothing.
  typename Failures::template Returned<void> commit(const Place &place,
                                                    const CallOptions &options = {}) {
    const KmbCallOptions call = internal::call_options(options.timeout);
    const KmbPlace raw = internal::raw_place(place);
    KmbDetail *detail = nullptr;
    const KmbError error = kmb_named_reader_commit(this->get(), &raw, &call, &detail);
    if (error != KMB_OK && this->buffer()) {
      this->buffer()->commit_failed();
    }
    return Failures::give(error == KMB_OK ? Result<void>()
                                          : Result<void>(Error::take(error, detail)));
  }
};

}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
