//! Entry point of the `distkv` binary. The implementation is in `lib.rs`.

use std::process::ExitCode;

fn main() -> ExitCode {
    distkv_standalone::malloc::tune_allocator();
    ExitCode::from(distkv_standalone::run(std::env::args_os()))
}
