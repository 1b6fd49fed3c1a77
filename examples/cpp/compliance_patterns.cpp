// Compliance patterns: who read a record, what was known when, who can see it, and proof.
//
//   compliance_patterns [ADDRESS [TOKEN CA_FILE]]

#include <algorithm>
#include <cstdint>
#include <stdexcept>
#include <string>

#include "arguments.hpp"

using kimberlite::Client;
using kimberlite::StreamId;

void expect(bool held, const char *otherwise) {
  if (!held) {
    throw std::logic_error(otherwise);
  }
}

kimberlite::Position correct(Client &client, StreamId doses) {
  // cut-begin correct
  const auto wrong = client.append(doses, {R"({"patient": 7, "drug": "amoxicillin", "mg": 5000})"});
  client.append(doses, {R"({"patient": 7, "drug": "amoxicillin", "mg": 500, "corrects": )" +
                        std::to_string(wrong.first_offset) + "}"});
  // cut-end
  return wrong.position;
}

void known_then(Client &client, kimberlite::Position before) {
  // cut-begin past
  const auto sql = "SELECT data ->> '$.mg' FROM doses ORDER BY id DESC LIMIT 1";
  const auto then = client.query_at(kimberlite::At::position(before), sql).as<int>().at(0);
  const auto now = client.query(sql).as<int>().at(0);
  std::cout << "the nurse saw " << then << " mg; today the record says " << now << " mg\n";
  // cut-end
  expect(then == 5000 && now == 500, "the query of the past is wrong");
}

void who_read(Client &client, StreamId doses) {
  const auto read = client.read(doses);
  expect(!read.empty(), "nothing was read");
  // cut-begin audit
  const auto sql = R"(
      SELECT timestamp, data ->> '$.principal', data ->> '$.event'
      FROM _audit
      WHERE data ->> '$.stream' = ?1 COLLATE NOCASE
         OR ?1 COLLATE NOCASE IN
            (SELECT value ->> '$.stream' FROM json_each(data, '$.streams'))
      ORDER BY id)";
  const auto records = client.query(sql, {"Doses"}).as<std::int64_t, std::string, std::string>();
  for (const auto &[timestamp, who, what] : records) {
    std::cout << timestamp << " " << who << " " << what << "\n";
  }
  // cut-end
  // The stream was read through the API, and before that with SQL.
  for (const std::string wanted : {"access_started", "query_started"}) {
    const auto is_it = [&](const auto &record) { return std::get<2>(record) == wanted; };
    expect(std::any_of(records.begin(), records.end(), is_it), "a record is missing");
  }
}

void only_if_unchanged(Client &client, StreamId doses) {
  std::uint64_t ends_at = 0;
  // cut-begin expected
  const auto info = client.stream_info(doses);
  const auto other_event = R"({"patient": 9, "drug": "ibuprofen", "mg": 400})";
  client.append(doses, {other_event});
  try {
    client.append(doses, {R"({"decision": "discharge"})"},
                  kimberlite::WriteOptions{info.next_offset});
  } catch (const kimberlite::OffsetMismatchError &error) {
    ends_at = error.value();
    std::cout << "read the events since " << info.next_offset << " first: the next offset is now "
              << ends_at << "\n";
  }
  // cut-end
  expect(ends_at == info.next_offset + 1, "the decision was not refused");
}

void isolated(const kimberlite::Options &options) {
  if (options.addresses[0].rfind("memory:", 0) != 0) {
    return;
  }
  bool hidden = false;
  // cut-begin isolation
  auto others = options;
  others.tenant_id = 2;
  auto other = Client::connect(others);
  try {
    other.stream_by_name("doses");
  } catch (const kimberlite::StreamNotFoundError &) {
    hidden = true;  // the stream does not exist for tenant 2
  }
  // cut-end
  expect(hidden, "tenant 2 sees the stream");
}

void prove(Client &client, StreamId doses) {
  // cut-begin proof
  const auto server = client.verify(doses);
  const auto local = client.verify_locally(doses);
  const bool same = local.valid && local.head == server.head;
  std::cout << local.count << " events, head " << local.head.hex()
            << ", verified locally: " << std::boolalpha << same << "\n";
  // cut-end
  expect(same, "the heads differ");
}

void patterns(const kimberlite::Options &options) {
  auto client = Client::connect(options);
  const auto doses = client.create_stream("doses", kimberlite::DataClass::PHI);
  known_then(client, correct(client, doses));
  who_read(client, doses);
  only_if_unchanged(client, doses);
  isolated(options);
  prove(client, doses);
  std::cout << "every pattern held\n";
}

int main(int argc, char **argv) {
  return run([&] { patterns(options_of(argc, argv, "memory:patterns")); });
}
