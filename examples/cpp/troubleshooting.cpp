// Handling errors: check the code, retry if that is safe, settle an unknown outcome.
//
//   troubleshooting [ADDRESS [TOKEN CA_FILE]]

#include <algorithm>
#include <chrono>
#include <stdexcept>
#include <thread>

#include "arguments.hpp"

using namespace std::chrono_literals;
using kimberlite::Client;

bool catch_it(Client &client) {
  // cut-begin catch
  try {
    client.stream_by_name("vists");
  } catch (const kimberlite::StreamNotFoundError &error) {
    std::cout << error.name() << " " << static_cast<int>(error.code()) << "\n";  // in every SDK
    std::cout << error.detail() << "\n";  // which stream of which tenant
    std::cout << error.remedy() << "\n";  // what to do
    return true;
  }
  // cut-end
  return false;
}

// cut-begin retry
template <typename Call>
auto with_retries(int attempts, Call call) {
  for (int attempt = 1;; ++attempt) {
    try {
      return call();
    } catch (const kimberlite::Error &error) {
      if (!error.retryable() || attempt == attempts) {
        throw;
      }
      std::this_thread::sleep_for(std::max(error.retry_after(), 50ms * (1 << attempt)));
    }
  }
}
// cut-end

kimberlite::AppendResult settle(Client &client, kimberlite::StreamId visits) {
  // cut-begin settle
  const kimberlite::Batch events = {R"({"patient": 7})"};
  kimberlite::WriteOptions hurried;
  hurried.timeout = 1ms;
  try {
    return client.append(visits, events, hurried);
  } catch (const kimberlite::Error &error) {
    if (!error.append_key()) {
      throw;  // nothing was sent
    }
    // The append was sent, but its outcome is unknown. With the key, this returns the outcome, or
    // appends the events now.
    kimberlite::WriteOptions retry;
    retry.key = error.append_key();
    return client.append(visits, events, retry);
  }
  // cut-end
}

void follow_the_log() {
  // cut-begin log
  kimberlite::set_log([](kimberlite::LogLevel level, auto target, auto message) {
    std::cerr << kimberlite::name(level) << " " << target << ": " << message << "\n";
  });
  // cut-end
}

int main(int argc, char **argv) {
  return run([&] {
    follow_the_log();
    auto client = Client::connect(options_of(argc, argv));
    const auto visits = with_retries(
        5, [&] { return client.create_stream("settled_visits", kimberlite::DataClass::NonPHI); });
    bool held = catch_it(client);
    auto expected = client.stream_info(visits).next_offset + 1;
    try {
      settle(client, visits);
    } catch (const kimberlite::TimeoutError &) {
      --expected;  // the deadline passed before anything was sent
    }
    held = held && client.stream_info(visits).next_offset == expected;
    if (!held) {
      throw std::logic_error("an error was not understood");
    }
    std::cout << "every error was understood\n";
  });
}
