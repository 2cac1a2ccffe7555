/* For builds that have this folder on their include path. The header is include/evbus.hpp. */
#include "../../include/evbus.hpp"
