// Values as std::string, and errors as std::error_code. scripts/test-c.sh compiles this in each C++ standard.

#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include <distkv.hpp>

#include "../expect.h"

namespace {

using distkv::errc;

template <class Call>
errc thrown_by(Call call)
{
    try {
        call();
    } catch (const distkv::error &error) {
        return error.code();
    }
    return errc::ok;
}

void strings(const distkv::client &db)
{
    const std::string binary("o\0n", 3);
    db.put("flag", binary).value();
    db.put("empty", "").value();
    CHECK(db.get("flag").value_or("off") == binary);
    CHECK(db.get("empty").value_or("off").empty());
    CHECK(db.get("absent").value_or("off") == "off");
    CHECK(db.get_async("absent").get().value_or(binary) == binary);
    CHECK(db.transact([](distkv::transaction &tx) { return tx.get("flag").value_or("off"); }).value() == binary);
    CHECK(db.get_many({"absent"}).value()[0].value_or("off") == "off");

    const std::string copy = *db.get("flag");
    const std::vector<std::string> list = {*db.get("flag"), *db.get("empty") + "!"};
    CHECK(copy == binary && list[0] == binary && list[1] == "!");

    CHECK(thrown_by([&] { return *db.get("absent"); }) == errc::not_found);
    CHECK(thrown_by([&] { return *db.get(""); }) == errc::invalid_argument);
    CHECK(thrown_by([&] { return db.get("").value_or("off"); }) == errc::invalid_argument);
}

void error_codes(const distkv::client &db)
{
    const auto failed = db.get("");
    std::error_code code = failed.error();
    CHECK(code && code == errc::invalid_argument && code != errc::conflict && code == failed.error().code());
    CHECK(code.value() == DISTKV_INVALID_ARGUMENT && code.message() == "invalid argument");
    CHECK(std::string_view(code.category().name()) == "distkv");
    CHECK(std::system_error(failed.error()).code() == code);
    CHECK(std::system_error(failed.error().code(), "get").code() == code);
    code = db.get("absent").error();
    CHECK(!code);
    code = static_cast<errc>(-7);
    CHECK(code.message() == "error -7");
}

// An implicit conversion from a value to std::string, or from a literal to a value, would make these calls ambiguous.
struct overloads {
    static bool is_slice(distkv::slice) { return true; }
    static bool is_slice(const std::string &) { return false; }
    static bool is_view(std::string_view) { return true; }
    static bool is_view(const distkv::value &) { return false; }
    static bool is_code(std::error_code) { return true; }
    static bool is_code(const std::exception &) { return false; }
    static bool is_code(errc) { return false; }
};

} // namespace

int main()
try {
    auto node = distkv::node::open().value();
    auto db = node.client().value();
    strings(db);
    error_codes(db);
    CHECK(overloads::is_slice(distkv::value()) && overloads::is_view("text"));
    CHECK(!overloads::is_code(distkv::error()) && !overloads::is_code(errc::ok));
} catch (const std::exception &error) {
    expect_failed(__FILE__, __LINE__, "exception", error.what());
} catch (...) {
    expect_failed(__FILE__, __LINE__, "exception", "of an unknown type");
}
