//! Reports measurements and decides a benchmark's exit code.

use std::process::ExitCode;

/// Prints targets as `met` or `MISSED`, and requirements as `ok` or `FAILED`. Only requirements affect the exit code.
///
/// Speed and size goals are targets. Correct results, the guarantees in `docs/reference/guarantees.md` and the absence of
/// regressions are requirements.
#[derive(Default)]
pub struct Verdict {
    failed: bool,
}

impl Verdict {
    /// Reports a target with a lower bound.
    pub fn at_least(&mut self, label: &str, value: f64, min: f64) {
        self.report(false, value >= min, &format!("{label}: {value:.2}, at least {min}"));
    }

    /// Reports a target with an upper bound.
    pub fn at_most(&mut self, label: &str, value: f64, max: f64) {
        self.report(false, value <= max, &format!("{label}: {value:.2}, at most {max}"));
    }

    /// Fails the run unless `passed` is true.
    pub fn require(&mut self, label: &str, passed: bool) {
        self.report(true, passed, label);
    }

    /// Fails the run unless `value` is at most `max`.
    pub fn require_at_most(&mut self, label: &str, value: f64, max: f64) {
        self.require(&format!("{label}: {value:.2}, at most {max}"), value <= max);
    }

    fn report(&mut self, required: bool, passed: bool, text: &str) {
        let (good, bad) = if required { ("ok", "FAILED") } else { ("met", "MISSED") };
        println!("{:<7} {text}", if passed { good } else { bad });
        self.failed |= required && !passed;
    }

    /// Success unless a requirement failed.
    pub fn code(&self) -> ExitCode {
        if self.failed { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failed_requirement_fails_the_run() {
        for violation in [2.0, f64::NAN] {
            let mut verdict = Verdict::default();
            verdict.at_least("missed", 0.0, 1.0);
            verdict.at_most("missed", violation, 1.0);
            verdict.require_at_most("at the limit", 1.0, 1.0);
            assert_eq!(verdict.code(), ExitCode::SUCCESS);

            verdict.require_at_most("violated", violation, 1.0);
            verdict.require("a later success", true);
            assert_eq!(verdict.code(), ExitCode::FAILURE);
        }
    }
}
