// Connects to a cluster. The client finds the leader and follows it after a failover.
//
//   cluster [ADDRESS,ADDRESS,ADDRESS [TOKEN CA_FILE]]

#include <iostream>
#include <kimberlite/kimberlite.hpp>
#include <sstream>
#include <string>
#include <vector>

#include "arguments.hpp"

void connect_to(const std::vector<std::string> &members, const char *token, const char *ca_file) {
  // cut-begin connect
  // members: tls://db1.internal:5432, tls://db2.internal:5432 and tls://db3.internal:5432
  kimberlite::Options options;
  options.addresses = members;
  options.auth_token = token;
  options.tls_ca_file = ca_file;
  auto client = kimberlite::Client::connect(options);
  // cut-end
  std::cout << "connected: " << client.streams().size() << " streams\n";
}

int main(int argc, char **argv) {
  std::istringstream list(argc > 1 ? argv[1] : "memory:");
  std::vector<std::string> members;
  for (std::string member; std::getline(list, member, ',');) members.push_back(member);
  return run([&] { connect_to(members, argc > 3 ? argv[2] : "", argc > 3 ? argv[3] : ""); });
}
