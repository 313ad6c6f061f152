/// Permissions of roles.

#ifndef DISTKV_ACCESS_HPP
#define DISTKV_ACCESS_HPP

#include "error.hpp"

namespace distkv {

/// What a role may do with the keys under a prefix.
enum class permission : int {
    read = DISTKV_ACCESS_READ,
    write = DISTKV_ACCESS_WRITE,
    readwrite = DISTKV_ACCESS_READWRITE,
};

} // namespace distkv

#endif
