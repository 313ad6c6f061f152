//! Formatting of results for terminals and scripts.

pub mod backup;
pub mod findings;
pub mod moves;
pub mod progress_bar;
pub mod report;
pub mod scaling;
pub mod table;
