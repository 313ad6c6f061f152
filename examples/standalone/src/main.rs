//! The program `distkv`: see the library beside it.

use std::process::ExitCode;

fn main() -> ExitCode {
    distkv_standalone::malloc::keep_less();
    ExitCode::from(distkv_standalone::run(std::env::args_os()))
}
