//! Shows the configuration, and gives its settings to the other commands.

use std::path::Path;
use std::sync::Arc;

use catga::Environment;
use catga::config::{Config, ConfigError, ListedSetting, Loader, SETTINGS, Settings};
use clap::Subcommand;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::output::{printable, table};
use crate::{Done, Output, Program};

/// The configuration, once a command has loaded it.
static CONFIG: Mutex<Option<Config>> = Mutex::new(None);

/// What to do with the configuration.
#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Check the configuration, and show each value with its origin. Secrets are hidden.
    ///
    /// Run it with the environment and the working directory of the node. An unset setting has the value from the
    /// program's builder, or else the built-in default.
    Show {
        /// The format of the result.
        #[command(flatten)]
        output: Output,
    },
}

impl Program {
    /// Sets the loader of the program's configuration, which `config show` checks and shows.
    ///
    /// ```no_run
    /// # async fn example() -> catga::Result<()> {
    /// let loader = catga::Config::loader().set("limits.deadline", "5s");
    /// catga_cli::Program::from_env().configured(loader.clone()).run_operator_command().await;
    /// let config = loader.load()?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn configured(mut self, loader: Loader) -> Self {
        self.loader = Some(loader);
        self
    }

    fn config(&self) -> Result<Config, ConfigError> {
        self.loader.clone().unwrap_or_else(|| Config::loader().allow_other_sections()).load()
    }

    /// Loads the configuration for [`settings`] and [`variables`].
    pub(crate) fn load_config(&self) -> Result<(), ConfigError> {
        let is_used = self.loader.is_some()
            || Environment::of_process().is_set("CATGA_CONFIG")
            || Path::new("catga.toml").exists();
        *CONFIG.lock() = match self.config() {
            Ok(config) => Some(config),
            Err(error) if is_used => return Err(error),
            // Without a configuration, a command fails only for the variables that it reads.
            Err(_) => None,
        };
        Ok(())
    }
}

/// The configuration, if the command has loaded one.
pub(crate) fn loaded() -> Option<Config> {
    CONFIG.lock().clone()
}

/// The environment with the settings of the configuration.
pub(crate) fn variables() -> Environment {
    CONFIG.lock().as_ref().map_or_else(Environment::of_process, |config| config.variables().clone())
}

/// The settings of the configuration, or else those in the variables of the process.
pub(crate) fn settings() -> Arc<Settings> {
    let configured = CONFIG.lock().as_ref().map(|config| Arc::clone(config.framework()));
    configured.unwrap_or_else(|| Arc::new(SETTINGS.read(&Environment::of_process())))
}

pub(crate) fn run(program: &Program, command: ConfigCommand) -> Done {
    let ConfigCommand::Show { output } = command;
    let config = program.config()?;
    output.write(&config.settings().iter().map(to_json).collect(), || {
        let mut table = table(&["setting", "value", "origin", "overrides"]);
        for ListedSetting { path, value, origin, overridden, .. } in config.settings() {
            let unset = if value.is_some() { "built in" } else { "-" };
            let origin = origin.as_ref().map_or(unset.to_owned(), ToString::to_string);
            let overridden: Vec<_> =
                overridden.iter().map(|(origin, value)| format!("{value} ({origin})")).collect();
            let row: [&str; 4] =
                [path, value.as_deref().unwrap_or("-"), &origin, &overridden.join(", ")];
            table.add_row(row.map(printable));
        }
        crate::table::fitted(&table)
    })
}

fn to_json(setting: &ListedSetting) -> Value {
    let overridden = setting.overridden.iter();
    let overridden =
        overridden.map(|(origin, value)| json!({ "value": value, "origin": origin.to_string() }));
    json!({
        "setting": setting.path,
        "value": setting.value,
        "origin": setting.origin.as_ref().map(ToString::to_string),
        "overrides": overridden.collect::<Value>(),
    })
}
