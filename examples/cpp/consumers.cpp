// Retries an append safely, appends on a condition, reads backwards and detects catching up.

#include <chrono>
#include <iostream>
#include <kimberlite/kimberlite.hpp>
#include <stdexcept>

#include "arguments.hpp"

void check(bool holds) {
  if (!holds) throw std::logic_error("unexpected result");
}

void deposit(kimberlite::Client &client, kimberlite::StreamId ledger) {
  // cut-begin idempotent
  kimberlite::NewEvent event{"100", "deposited", "account/7"};
  event.event_id = "deposit-1";
  kimberlite::WriteOptions options;
  options.idempotent = true;
  const auto first = client.append(ledger, {event}, options);
  const auto repeat = client.append(ledger, {event}, options);  // appends nothing
  check(repeat.repeated == kimberlite::Repeat::Yes);
  // cut-end
  const auto [offset, count, time, position] = first;
  check(repeat.position == position);
}

void withdraw(kimberlite::Client &client, kimberlite::StreamId ledger) {
  // cut-begin condition
  kimberlite::PageOptions account;
  account.filter.emplace().subjects = {"account/7"};
  account.backwards = true;
  account.max_events = 1;
  const auto newest = client.read(ledger, account);
  kimberlite::WriteOptions options;
  options.conditions = {{"account/7", newest.stream_end_offset()}};
  const kimberlite::NewEvent event{"-30", "withdrawn", "account/7"};
  client.append(ledger, {event}, options);
  // cut-end
  try {
    client.append(ledger, {event}, options);
    check(false);
  } catch (const kimberlite::OffsetMismatchError &error) {
    check(error.stream_id() == ledger);
  }
}

void latest(kimberlite::Client &client, kimberlite::StreamId ledger) {
  // cut-begin backwards
  kimberlite::PageOptions options;
  options.backwards = true;
  options.max_events = 1;
  const auto newest = client.read(ledger, options);
  options.before_offset = newest.resume_offset();
  const auto older = client.read(ledger, options);
  // cut-end
  check(newest[0].data == "-30" && older[0].data == "100");
}

void catch_up(kimberlite::Client &client, kimberlite::StreamId ledger) {
  // cut-begin state
  kimberlite::SubscribeOptions options;
  options.on_state = [](auto state) { std::cout << kimberlite::name(state) << "\n"; };
  auto subscription = client.subscribe(ledger, options);
  std::size_t events = 0;
  while (subscription.state() != kimberlite::SubscriptionState::CaughtUp) {
    if (const auto page = subscription.next(std::chrono::milliseconds(100))) {
      events += page->size();
    }
  }
  std::cout << "caught up after " << events << " events\n";
  // cut-end
}

int main(int argc, char **argv) {
  return run([&] {
    auto client = kimberlite::Client::connect(options_of(argc, argv));
    const auto ledger = client.create_stream("ledger", kimberlite::DataClass::NonPHI);
    catch_up(client, ledger);
    deposit(client, ledger);
    withdraw(client, ledger);
    latest(client, ledger);
    catch_up(client, ledger);
  });
}
