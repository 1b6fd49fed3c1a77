#pragma once

#include "batch.hpp"      // IWYU pragma: export
#include "byte_view.hpp"  // IWYU pragma: export
