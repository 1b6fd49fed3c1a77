#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <utility>

#include "mode.hpp"

namespace kimberlite {
inline namespace KIMBERLITE_MODE {
namespace internal {

template <typename Batch>
class Buffer;

/// Tells a buffer whether a batch that was stored in a std::future has reached the program. A
/// promise cannot see that its future was destroyed, but the stored batch can: it is then destroyed
/// without having been moved out or read.
class Receipt {
 public:
  Receipt() noexcept = default;
  Receipt(Receipt &&other) noexcept { *this = std::move(other); }
  Receipt &operator=(Receipt &&other) noexcept {
    state_ = std::move(other.state_);
    // The first move stores the batch in the future, and the second takes it out.
    if (state_ && std::exchange(state_->is_stored, true)) {
      confirm();
      state_.reset();
    }
    return *this;
  }
  ~Receipt() {
    if (state_ && !state_->is_confirmed) {
      state_->give_back();
    }
  }

  /// The batch's next move must be the one into the future.
  void request(std::function<void()> give_back) {
    state_ = std::make_unique<State>();
    state_->give_back = std::move(give_back);
  }

  /// Records an access. A std::shared_future lets programs read the batch in place.
  void confirm() const noexcept {
    if (state_ && !state_->is_confirmed.exchange(true)) {
      state_->give_back = nullptr;
    }
  }

 private:
  struct State {
    std::function<void()> give_back;
    bool is_stored = false;
    std::atomic<bool> is_confirmed{false};
  };

  std::unique_ptr<State> state_;
};

}  // namespace internal
}  // namespace KIMBERLITE_MODE
}  // namespace kimberlite
