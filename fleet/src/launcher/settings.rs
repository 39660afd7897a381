//! Reads and checks `catga.toml` and the environment, before a node opens its data.

use std::error::Error;
use std::ffi::{OsStr, OsString};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};

use catga::admin::Backups;
use catga::config::{ConfigError, Loader, SETTINGS, Setting};
use catga::host::{MachineCheck, folded_name, visible_name};
use catga::http::AdminToken;
use catga::{Config, Environment, Routes, VariableError};
use catga_cli::operator_token;

use super::Application;

/// The settings of a node, or of all nodes on this machine.
pub(super) struct Settings {
    pub(super) config: Config,
    backups: Option<Backups>,
    routes_have_callers: bool,
}

impl Settings {
    /// Reads all sources. With `has_parent`, the parent process has chosen the data directory. A single node listens
    /// on `default_port`, unless a setting overrides it.
    ///
    /// # Errors
    /// When settings are invalid. The error names their variables or lines.
    pub(super) fn read(
        application: &Application,
        has_parent: bool,
        default_port: Option<u16>,
    ) -> Result<Self, Box<dyn Error>> {
        let mut loader = application.loader.clone();
        if let Some(port) = default_port {
            loader = loader.set("http.port", port);
        }
        let config = load(application, &loader, application.variables(has_parent)).config;
        check_variables(config.as_ref().err())?;
        Self::check(application, config?)
    }

    /// Checks `config` against the program, and against the routes that it will serve.
    pub(super) fn check(application: &Application, config: Config) -> Result<Self, Box<dyn Error>> {
        check_refused(application, &config)?;
        let mut settings = Self { config, backups: None, routes_have_callers: false };
        let routes = settings.routes(application);
        settings.routes_have_callers = routes.has_callers();
        routes.check_settings(settings.variables())?;
        check_backup_dir(&settings.config.framework().backup.dir)?;
        settings.backups = settings.config.framework().backup.dir.get()?.map(Backups::new);
        Ok(settings)
    }

    /// The environment, with each setting under the name of its variable.
    pub(super) fn variables(&self) -> &Environment {
        self.config.variables()
    }

    /// True if the settings or the routes require authentication.
    pub(super) fn serves_callers(&self) -> bool {
        self.routes_have_callers || self.has_callers()
    }

    /// True if the settings have tokens or API keys.
    pub(super) fn has_callers(&self) -> bool {
        let http = &self.config.framework().http;
        http.tokens.issuer.is_set() || http.api_keys.file.is_set()
    }

    /// True if the nodes serve HTTPS.
    pub(super) fn has_https(&self) -> bool {
        self.config.framework().http.tls_cert.is_set()
    }

    pub(super) fn routes(&self, application: &Application) -> Routes {
        match &application.routes_of_callers {
            Some(routes) if self.has_callers() => routes(),
            _ => (application.routes)(),
        }
    }

    /// Checks BACKUP_DIR, if it is set.
    pub(super) async fn check_backups(&self, data_dir: &Path) -> Option<MachineCheck> {
        Some(catga::tools::check_backups(self.backups.as_ref()?, data_dir).await)
    }

    /// BACKUP_DIR, unless it is a bucket, for which a start must not wait.
    pub(super) fn local_backup_dir(&self) -> Option<&Path> {
        self.backups.as_ref().map(Backups::dir).filter(|dir| !Backups::is_url(dir))
    }
}

/// Fails if `config` has a setting that the program refuses, such as the id of another cluster.
pub(super) fn check_refused(
    application: &Application,
    config: &Config,
) -> Result<(), Box<dyn Error>> {
    let id = application.cluster_id;
    let other_id = config.framework().cluster.id.get()?.filter(|given| given != id);
    let of_id = other_id.map(|_| ("cluster.id", format!("its cluster is always `{id}`")));
    for setting in config.settings() {
        let refused =
            application.refused.iter().chain(&of_id).find(|(path, _)| *path == setting.path);
        if let Some((path, why)) = refused
            && let Some(origin) = &setting.origin
        {
            let advice = "remove the setting";
            return Err(format!("{origin}: the service has no `{path}`: {why}; {advice}").into());
        }
    }
    Ok(())
}

/// A loader with the variables that apply, and its result.
pub(super) struct Loaded {
    pub(super) loader: Loader,
    pub(super) config: Result<Config, ConfigError>,
}

/// Decides which variables apply, for a node and for all commands. While the journal is not on servers, it leaves out
/// the [foreign](is_foreign) ones, and an unknown or invalid one such as `Redis__Url` belongs to the program.
pub(super) fn load(
    application: &Application,
    loader: &Loader,
    all: Vec<(String, OsString)>,
) -> Loaded {
    let load_with = |variables: Vec<(String, OsString)>| {
        let loader = loader.clone().variables(variables);
        Loaded { config: loader.load(), loader }
    };
    let mut kept = all.clone();
    kept.retain(|(name, value)| !is_foreign(application, name, value));
    let mut attempt = load_with(kept.clone());
    if attempt.config.is_err() {
        kept.retain(|(name, _)| {
            let name = visible_name(name).to_ascii_uppercase();
            !["NATS__", "REDIS__", "POSTGRES__", "MONGO__"]
                .iter()
                .any(|prefix| name.starts_with(prefix))
        });
        attempt = load_with(kept.clone());
    }
    // A staging copy whose `CLUSTER_ID` was ignored would write into the journal of production.
    let is_on_servers =
        attempt.config.as_ref().is_ok_and(|config| config.framework().journal.r#in.is_set());
    if is_on_servers && kept != all { load_with(all) } else { attempt }
}

/// True for a variable that only looks like a setting of this program, such as `Journal__Title`, or the `CLUSTER_ID`
/// of a hosting platform.
fn is_foreign(application: &Application, name: &str, value: &OsStr) -> bool {
    let capitals = visible_name(name).to_ascii_uppercase();
    if !capitals.starts_with("JOURNAL__") {
        return capitals == "CLUSTER_ID" && value != application.cluster_id;
    }
    // A node that ignored `Journal__Store=postgres` would take orders on its local disk.
    !application.loader.recognizes(name) && !names_store(value)
}

/// True for a value of `Journal__In`, also as the scheme of a URL.
fn names_store(value: &OsStr) -> bool {
    let text = value.to_string_lossy();
    let store = text.split([':', '+']).next().unwrap_or_default();
    let variable = (SETTINGS.journal.r#in.variable().to_owned(), OsString::from(store));
    matches!(SETTINGS.journal.read(&Environment::from_iter([variable])).r#in.get(), Ok(Some(_)))
}

/// Logs the [foreign](is_foreign) variables, since one may be a misspelt setting.
pub(super) fn warn_of_foreign(application: &Application) {
    let id = application.cluster_id;
    for (name, value) in application.variables(false) {
        if is_foreign(application, &name, &value) {
            tracing::warn!(
                target: "catga::config",
                "ignoring the variable {name}: the cluster `{id}` has no such setting; `config show` lists its settings"
            );
        }
    }
}

/// Leaves one variable for each setting that the parent process, an entrypoint or `KEYS_MAX` gives a second one.
pub(super) fn own_variables(
    mut variables: Vec<(String, OsString)>,
    has_parent: bool,
) -> Vec<(String, OsString)> {
    let of_keys = SETTINGS.limits.keys.variable();
    variables.retain(|(name, _)| !(has_parent && folded_name(name).ends_with("nodedatadir")));
    let process = Environment::from_iter(variables.clone());
    // An entrypoint may have read a secret from its file into the variable.
    variables.retain(|(name, _)| {
        !matches!(name.strip_suffix("_FILE"), Some(plain @ ("ADMIN_TOKEN" | "CLUSTER_SECRET")) if process.is_set(plain))
    });
    // As a variable, `KEYS_MAX` overrides `limits.keys` in the file.
    if let Ok(Some(keys)) = keys_max(&process)
        && !process.is_set(of_keys)
    {
        let keys = i32::try_from(keys.get()).unwrap_or(i32::MAX);
        // It comes last, so it overrides a blank variable.
        variables.push((of_keys.to_owned(), keys.to_string().into()));
    }
    variables
}

/// Checks what a configuration does not, and reports all errors at once, with those `of_config`.
fn check_variables(of_config: Option<&ConfigError>) -> Result<(), String> {
    let token = operator_token().and_then(|token| {
        let token = token.map(|token| AdminToken::new(&token)).transpose();
        token.map_err(|error| format!("ADMIN_TOKEN: {error}"))
    });
    let variables = Environment::of_process();
    let faults = [
        keys_max(&variables).err().map(|error| error.to_string()),
        token.err(),
        check_backup_dir(&SETTINGS.backup.read(&variables).dir).err(),
        of_config.map(ToString::to_string),
    ];
    let faults: Vec<_> = faults.into_iter().flatten().collect();
    if faults.is_empty() { Ok(()) } else { Err(faults.join("\n")) }
}

/// Checks that BACKUP_DIR is a directory, or can be created. The configuration reports an invalid value.
fn check_backup_dir(dir: &Setting<PathBuf>) -> Result<(), String> {
    let Ok(Some(dir)) = dir.get() else { return Ok(()) };
    if Backups::is_url(&dir) && catga::tools::locate(Backups::new(&dir)).objects().is_none() {
        return Err(backup_dir_error(&dir, "a bucket needs the feature `s3` of `catga`"));
    }
    match dir.ancestors().find(|part| part.exists()) {
        Some(part) if !part.is_dir() => {
            Err(backup_dir_error(&dir, &format!("`{}` is a file", part.display())))
        }
        _ => Ok(()),
    }
}

fn backup_dir_error(dir: &Path, why: &str) -> String {
    let must = "it must be a directory, or a path where one can be created";
    format!("`backup.dir` (BACKUP_DIR) is `{}`: {must}: {why}", dir.display())
}

/// Reads the maximum number of idempotency keys in memory.
fn keys_max(variables: &Environment) -> Result<Option<NonZeroUsize>, VariableError> {
    variables.parse("KEYS_MAX", "it must be a number of idempotency keys, such as 5000000")
}
