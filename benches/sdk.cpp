// The C++ SDK's benchmark program; it has the commands of src/bin/throughput.rs.

#include <algorithm>
#include <chrono>
#include <cstdint>
#include <functional>
#include <future>
#include <iostream>
#include <optional>
#include <sstream>
#include <string>
#include <vector>

#include <kimberlite/kimberlite.hpp>

namespace {

using Clock = std::chrono::steady_clock;

constexpr std::size_t event_bytes = 100;

/// Values that were read are stored here, so that the compiler cannot remove the reads.
volatile std::int64_t seen;

class Work {
 public:
  Work(const std::string &address, const std::string &token, const std::string &name)
      : client_(connect(address, token)),
        stream_(client_.create_stream(name, kimberlite::DataClass::NonPHI)),
        sql_("SELECT id, timestamp, data FROM " + name) {}

  std::size_t append(std::size_t batches) {
    for (std::size_t batch = 0; batch < batches; ++batch) client_.append(stream_, events_);
    return batches * events_.size();
  }

  std::size_t pages() {
    std::size_t events = 0;
    auto reader = client_.events(stream_);
    while (const auto page = reader.next()) {
      events += page->data().size() / event_bytes;
    }
    return events;
  }

  std::size_t query() {
    std::size_t rows = 0;
    for (const auto row : client_.query_cursor(sql_)) {
      seen = row[0].as<std::int64_t>() + row[1].as<std::int64_t>() +
             static_cast<std::int64_t>(row[2].as<kimberlite::ByteView>().size());
      ++rows;
    }
    return rows;
  }

  std::string latency(const std::string &what, int count) {
    const std::string one(event_bytes, 'x');
    std::vector<double> micros;
    for (int call = -count / 10; call < count; ++call) {
      const auto start = Clock::now();
      if (what == "append") {
        client_.append(stream_, {one});
      } else {
        client_.read(stream_, {0, 1});
      }
      const std::chrono::duration<double, std::micro> taken = Clock::now() - start;
      if (call >= 0) micros.push_back(taken.count());
    }
    std::sort(micros.begin(), micros.end());
    const auto at = [&](std::size_t percent) { return micros[(micros.size() - 1) * percent / 100]; };
    return std::to_string(at(50)) + " " + std::to_string(at(99));
  }

  /// Builds the events of `typed`, outside its measurement.
  void prepare_typed() {
    while (typed_.size() < events_.size()) {
      typed_.push_back({events_[0], "visit.recorded", "patient/" + std::to_string(typed_.size())});
    }
  }

  std::size_t typed(std::size_t batches) {
    for (std::size_t batch = 0; batch < batches; ++batch) client_.append(stream_, typed_);
    return batches * typed_.size();
  }

  std::size_t hold() {
    std::size_t events = 0;
    auto reader = client_.events(stream_);
    while (auto page = reader.next()) {
      events += page->size();
      held_.push_back(*std::move(page));
    }
    return events;
  }

 private:
  static kimberlite::Client connect(const std::string &address, const std::string &token) {
    kimberlite::Options options;
    options.addresses = {address};
    options.auth_token = token;
    return kimberlite::Client::connect(options);
  }

  kimberlite::Client client_;
  kimberlite::StreamId stream_;
  std::string sql_;
  std::vector<kimberlite::NewEvent> typed_;
  std::vector<kimberlite::Page> held_;
  std::vector<std::string> events_ = std::vector<std::string>(1000, std::string(event_bytes, '\0'));
};

std::size_t four_callers(const std::function<std::size_t()> &transfer) {
  std::future<std::size_t> callers[4];
  for (auto &caller : callers) caller = std::async(std::launch::async, transfer);
  std::size_t done = 0;
  for (auto &caller : callers) done += caller.get();
  return done;
}

std::string answer(std::optional<Work> &work, const std::string &line) {
  std::istringstream words(line);
  std::string what, first, second, third;
  words >> what;
  const bool is_concurrent = what == "four";
  if (is_concurrent) words >> what;
  words >> first >> second >> third;
  if (what == "open") {
    work.emplace(first, second == "-" ? "" : second, third);
    return "0";
  }
  if (!work) work.emplace("memory:", "", "events");
  if (what == "latency") return work->latency(first, std::stoi(second));
  if (what == "hold") return std::to_string(work->hold());
  if (what == "typed") work->prepare_typed();
  const auto start = Clock::now();
  // Pages are never copied, so `pages` and `zero` are the same.
  const auto transfer = [&] {
    return what == "append"  ? work->append(std::stoul(first))
           : what == "typed" ? work->typed(std::stoul(first))
           : what == "query" ? work->query()
                             : work->pages();
  };
  const std::size_t done = is_concurrent ? four_callers(transfer) : transfer();
  const std::chrono::duration<double> taken = Clock::now() - start;
  return std::to_string(static_cast<double>(done) / taken.count());
}

}  // namespace

int main() {
  std::optional<Work> work;
  for (std::string line; std::getline(std::cin, line);) std::cout << answer(work, line) << std::endl;
}
