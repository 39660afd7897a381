//! One tree of settings from code, a TOML file and the environment. Each value has an origin.
//!
//! [`Loader`] reads and checks all sources, and returns a [`Config`]. The `Config` passes framework settings to their
//! components as [variables](Config::variables), and deserializes the [sections](Config::section) of the program.

mod config;
mod error;
mod listed_setting;
mod loader;
mod secret;

mod entry;
mod file;
mod variables;

mod kind;
mod reader;
mod section;
mod settings;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

pub use config::Config;
pub use entry::Origin;
pub use error::ConfigError;
pub use kind::{parse_bytes, parse_duration};
pub use listed_setting::ListedSetting;
pub use loader::Loader;
pub use secret::Secret;
