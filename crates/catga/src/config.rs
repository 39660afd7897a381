//! One tree of settings from code, `catga.toml` and the environment. `docs/reference/configuration.md` lists the settings.
//!
//! Each source overrides those before it: the built-in values, the program's builder and server, [`Loader::set`],
//! `catga.toml` or the file in `CATGA_CONFIG` (at most 64 KiB), and the environment. A setting changes one option of the
//! program: with another `issuer`, its `Tokens` keep their audience.
//!
//! The variable of `limits.deadline` is `CATGA__LIMITS__DEADLINE` or `Limits__Deadline`. Case, `_` and `-` within a name
//! do not count. A time is written as `500ms`, `1m 30s` or `24h`, and only short names such as `DRAIN_WAIT` take a
//! number of seconds. Bytes are written as `4096`, `64KiB` or `1GB`. Files are UTF-8, or UTF-16 with a byte-order mark.
//!
//! A program that does not call [`config`](WithConfig::config) applies neither `catga.toml` nor nested variables, so
//! its server refuses to run with them. `catga::serve` still reads `BACKUP_DIR`, `BACKUP_KEEP` and the short names of
//! `http`, such as `PORT`.

mod backend;
#[cfg(feature = "http")]
mod http;

use catga_runtime::{Backend, Builder};
use catga_vocabulary::Layer;

pub use catga_config::{
    AnySetting, Config, ConfigError, ListedSetting, Loader, Origin, SETTINGS, Secret, Setting,
    Settings,
};

/// Applies a [`Config`] to a node.
pub trait WithConfig {
    /// Lets the settings in `config` override what the program sets, before or after this call: the name, the limits and
    /// the backend of the node, and the options of its HTTP server.
    ///
    /// ```no_run
    /// # async fn example() -> catga::Result<()> {
    /// use catga::prelude::*;
    ///
    /// let config = Config::load()?;
    /// let node = Catga::builder().data_dir("data/shop").config(&config).start().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    fn config(self, config: &Config) -> Self;
}

impl<B: Backend, E: Layer, H: Layer> WithConfig for Builder<B, E, H> {
    fn config(self, config: &Config) -> Self {
        let config = config.clone();
        self.override_at_start(move |node| {
            for warning in config.warnings() {
                tracing::warn!("{warning}");
            }
            #[cfg(feature = "logging")]
            warn_of_unread_traces(config.framework());
            backend::apply(&config, node);
            #[cfg(feature = "http")]
            http::apply(config.framework(), node);
            node.settings = Some(config.framework().clone());
        })
    }
}

/// Only the telemetry applies the section `traces`, and the program starts that itself.
#[cfg(feature = "logging")]
fn warn_of_unread_traces(settings: &Settings) {
    let endpoint = &settings.traces.endpoint;
    let is_read = crate::telemetry::HAS_ENDPOINT.load(std::sync::atomic::Ordering::Relaxed);
    // The program may have an SDK of OpenTelemetry that reads the variable.
    if endpoint.is_set()
        && !is_read
        && !crate::Environment::of_process().is_set(endpoint.variable())
    {
        tracing::warn!(
            "`traces.endpoint` has no effect: call `catga::telemetry::start_from(config.variables())` before the node starts"
        );
    }
}
