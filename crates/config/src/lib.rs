//! Owns the settings of the framework: their declarations, their sources and their parsers. Text from code, a TOML file
//! and the environment goes in; typed [`Settings`] come out, whose values know their origins.
//!
//! With the feature `loader`, `Loader` reads and checks all sources, and returns a `Config`, which also deserializes the
//! sections of the program. Components need only [`SETTINGS`], so they build without TOML.

mod kind;
mod limits;
mod origin;
mod setting;
mod settings;
mod typed_section;

#[cfg(feature = "loader")]
mod config;
#[cfg(feature = "loader")]
mod entry;
#[cfg(feature = "loader")]
mod error;
#[cfg(feature = "loader")]
mod file;
#[cfg(feature = "loader")]
mod listed_setting;
#[cfg(feature = "loader")]
mod loader;
#[cfg(feature = "loader")]
mod reader;
#[cfg(feature = "loader")]
mod secret;
#[cfg(feature = "loader")]
mod section;
#[cfg(feature = "loader")]
mod variables;

#[cfg(all(test, feature = "loader"))]
mod fuzz;
#[cfg(all(test, feature = "loader"))]
mod tests;

pub use kind::{JournalKind, parse_bytes, parse_duration};
pub use limits::{LimitSettings, Limits};
pub use origin::Origin;
pub use setting::{AnySetting, Setting, with_origins};
pub use settings::{
    ApiKeySettings, BackupSettings, ClusterSettings, DashboardSettings, HttpSettings,
    JournalSettings, MongoSettings, NatsSettings, NodeSettings, PostgresSettings, RateSettings,
    RedisSettings, SETTINGS, Settings, StorageSettings, TokenSettings, TraceSettings,
};
#[cfg(feature = "loader")]
pub use {
    config::Config, error::ConfigError, listed_setting::ListedSetting, loader::Loader,
    secret::Secret,
};
