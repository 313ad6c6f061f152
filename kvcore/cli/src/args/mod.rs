//! Arguments that several commands share.

pub mod confirm;
pub mod consistency;
pub mod credentials;
pub mod endpoints;
pub mod environment;
pub mod fence;
pub mod leading;
pub mod node_name;
pub mod path;
pub mod prefix;
pub mod rescale;
pub mod rows;
pub mod seconds;
pub mod time;
pub mod ttl;

/// Parses the arguments of one command.
#[cfg(test)]
pub fn parse_flags<T: clap::Args>(line: &[&str]) -> Result<T, clap::Error> {
    let command = T::augment_args(clap::Command::new("test").no_binary_name(true));
    T::from_arg_matches(&command.try_get_matches_from(line)?)
}
