//! One tree of settings from code, `catga.toml` and the environment. `docs/reference/configuration.md` lists the settings.

mod backend;
#[cfg(feature = "http")]
mod http;
mod limits;
mod values;

use catga_core::Layer;
use catga_runtime::{Backend, Builder};

pub(crate) use self::values::SettingValues;
pub use catga_config::{Config, ConfigError, ListedSetting, Loader, Origin, Secret};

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
            let values = SettingValues(&config);
            limits::apply(values, &mut node.limits);
            backend::apply(values, node);
            #[cfg(feature = "http")]
            http::apply(values, node);
            node.variables = Some(config.variables().clone());
        })
    }
}
