// Events that say what they are: a type, a subject and a time, also as CloudEvents.
//
//   attributes [ADDRESS [TOKEN CA_FILE]]

#include <chrono>

#include "arguments.hpp"

using kimberlite::Client;
using kimberlite::StreamId;

StreamId append(Client &client) {
  // cut-begin append
  const auto visits = client.create_stream("visits", kimberlite::DataClass::PHI);
  kimberlite::NewEvent visit{R"({"room": 7})"};
  visit.type = "visit.created";
  visit.subject = "patient/7";
  visit.time = std::chrono::system_clock::now();
  client.append(visits, {visit});
  // cut-end
  return visits;
}

void read(Client &client, StreamId visits) {
  // cut-begin read
  for (const auto event : client.events(visits)) {
    std::cout << event.type().value_or("-") << " " << event.subject().value_or("-") << "\n";
  }
  // cut-end
}

void exchange(Client &client, StreamId visits) {
  // cut-begin cloudevents
  const auto received = kimberlite::from_cloud_events(R"({
    "specversion": "1.0", "id": "e-1", "source": "/desk", "type": "visit.ended",
    "subject": "patient/7", "data": {"room": 7}})");
  const auto offset = client.append(visits, received).first_offset;
  for (const auto event : client.read(visits, {offset})) {
    std::cout << kimberlite::to_cloud_event(event, "/clinic/visits") << "\n";
  }
  // cut-end
}

void read_patient(Client &client, StreamId visits) {
  // cut-begin filter
  kimberlite::PageOptions options;
  options.filter.emplace().subjects = {"patient/7"};
  for (const auto event : client.events(visits, options)) {
    std::cout << event.offset << " " << event.data << "\n";
  }
  // cut-end
}

void append_for_doctor(Client &client, StreamId visits) {
  // cut-begin acting
  auto doctor = client.acting_for("dr-lee", "treatment");
  doctor.append(visits, {R"({"room": 9})"});
  // cut-end
}

int main(int argc, char **argv) {
  return run([&] {
    auto client = Client::connect(options_of(argc, argv));
    const StreamId visits = append(client);
    read(client, visits);
    exchange(client, visits);
    read_patient(client, visits);
    append_for_doctor(client, visits);
  });
}
