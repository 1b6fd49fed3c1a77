// A subscriber that follows a stream while others write, stops, and continues where it stopped.
//
//   live_subscription [ADDRESS [TOKEN CA_FILE]]

#include <future>
#include <stdexcept>
#include <string>
#include <vector>

#include "arguments.hpp"

constexpr int writers = 3;
constexpr int readings = 100;

void write(kimberlite::Client &client, kimberlite::StreamId monitor, int bed) {
  for (int reading = 0; reading < readings; ++reading) {
    client.append(monitor, {R"({"bed": )" + std::to_string(bed) + R"(, "reading": )" +
                            std::to_string(reading) + "}"});
  }
}

/// Handles the events up to an offset, and updates where to continue.
void follow(kimberlite::Client &client, kimberlite::StreamId monitor,
            kimberlite::SubscribeOptions &next, kimberlite::Offset end) {
  for (const auto event : client.subscribe(monitor, next)) {
    if (event.offset != next.from_offset) {
      throw std::logic_error("an event was skipped or repeated");
    }
    // The commit time reveals a restore from an older copy.
    next.last_timestamp = event.timestamp;
    if (++next.from_offset == end) {
      break;
    }
  }
}

void watch(const kimberlite::Options &options) {
  auto client = kimberlite::Client::connect(options);
  const auto monitor = client.create_stream("monitor", kimberlite::DataClass::NonPHI);
  const auto start = client.stream_info(monitor).next_offset;
  std::vector<std::future<void>> written;
  for (int bed = 0; bed < writers; ++bed) {
    written.push_back(std::async(std::launch::async, [&, bed] { write(client, monitor, bed); }));
  }
  // Keep the next offset to stop and continue later, without skipping or repeating an event.
  kimberlite::SubscribeOptions next{start};
  for (const auto end : {start + writers * readings / 2, start + writers * readings}) {
    follow(client, monitor, next, end);
    std::cout << "followed up to offset " << next.from_offset << "\n";
  }
  for (std::future<void> &writer : written) {
    writer.get();
  }
}

int main(int argc, char **argv) {
  return run([&] { watch(options_of(argc, argv)); });
}
