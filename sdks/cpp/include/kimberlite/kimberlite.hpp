/// Kimberlite for C++: append events to immutable streams, read them back, follow them live, query
/// them in SQL, also as of a moment in the past, and prove that nothing was altered.
/// @mainpage Start with kimberlite::Client, which gives access to everything else.
#pragma once

#include "async.hpp"            // IWYU pragma: export
#include "bytes.hpp"            // IWYU pragma: export
#include "call.hpp"             // IWYU pragma: export
#include "client.hpp"           // IWYU pragma: export
#include "cloud_events.hpp"     // IWYU pragma: export
#include "error.hpp"            // IWYU pragma: export
#include "event.hpp"            // IWYU pragma: export
#include "feeds.hpp"            // IWYU pragma: export
#include "filter.hpp"           // IWYU pragma: export
#include "generated.hpp"        // IWYU pragma: export
#include "json.hpp"             // IWYU pragma: export
#include "log.hpp"              // IWYU pragma: export
#include "named_reader.hpp"     // IWYU pragma: export
#include "page.hpp"             // IWYU pragma: export
#include "param.hpp"            // IWYU pragma: export
#include "request_options.hpp"  // IWYU pragma: export
#include "rows.hpp"             // IWYU pragma: export
#include "transaction.hpp"      // IWYU pragma: export
#include "types.hpp"            // IWYU pragma: export
#include "worker.hpp"           // IWYU pragma: export
#include "write_results.hpp"    // IWYU pragma: export
