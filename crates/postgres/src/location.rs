//! Reads a connection string as libpq does (<https://www.postgresql.org/docs/current/libpq-connect.html>), with its
//! variables, its service files and its password file. What a node cannot do is refused by name.

mod hosts;
mod parameters;
mod passwords;
mod service;
mod syntax;
mod unsupported;

#[cfg(test)]
mod fuzz;
#[cfg(test)]
mod tests;

use catga_host::Environment;
use tokio_postgres::Config;
use tokio_postgres::config::ChannelBinding;

pub(crate) use self::hosts::Host;
pub(crate) use self::parameters::{Parameters, names_server};
use self::passwords::Passwords;
use crate::server::{Methods, SocketSettings};
use crate::tls::TlsSettings;

/// Where the server is, and how to connect to it. Neither `Display` nor `Debug` shows a password.
pub(crate) struct Location {
    /// At least one.
    pub(crate) hosts: Vec<Host>,
    pub(crate) user: String,
    /// What the driver needs for the login, but for the password.
    pub(crate) login: Config,
    pub(crate) passwords: Passwords,
    pub(crate) methods: Methods,
    pub(crate) socket: SocketSettings,
    pub(crate) tls: TlsSettings,
    /// True if tables need a server that accepts writes. The log always does.
    pub(crate) needs_primary: bool,
    pub(crate) is_shuffled: bool,
    /// True if the string says that a pooler is in between. Otherwise each connection finds that out.
    pub(crate) is_pooled: bool,
    /// The parameters that do not do what they do in libpq.
    pub(crate) warnings: Vec<&'static str>,
    /// The hosts and the database, for logs and errors.
    name: String,
}

impl Location {
    /// Reads a URL or a list of `key=value`. What it lacks comes from its service, and then from `variables`. Blocks.
    ///
    /// # Errors
    /// When it is invalid. The error never quotes a value, which may be a part of a password.
    pub(crate) fn parse(text: &str, variables: &Environment) -> Result<Self, String> {
        let location = Parameters::read(text, variables).and_then(|given| Self::new(&given));
        location.map_err(|why| format!("the connection string of PostgreSQL is invalid: {why}"))
    }

    fn new(given: &Parameters) -> Result<Self, String> {
        let warnings = unsupported::check(given)?;
        // Errors show both.
        for name in ["user", "dbname"] {
            if given.text(name)?.is_some_and(|text| text.to_ascii_lowercase().contains("password="))
            {
                return Err(
                    given.wrong(name, "has a password in it: separate parameters by blanks")
                );
            }
        }
        let hosts = Host::all(given)?;
        let user = match given.text("user")? {
            Some(user) => user.to_owned(),
            None => whoami::username().map_err(|_| "it has no `user`, and the process has none")?,
        };
        let database = given.text("dbname")?;
        if database.is_some_and(|database| database.contains("://")) {
            return Err(given.wrong("dbname", "must be a name, and not a URL"));
        }
        let mut name = Vec::from_iter(hosts.iter().map(Host::to_string)).join(",");
        name.extend(database.map(|database| format!("/{database}")));
        let database = database.unwrap_or(&user);
        let role = ["any", "read-write", "primary", "prefer-standby"];
        let role = given.one_of("target_session_attrs", &role)?;
        Ok(Self {
            login: login(given, &user, database)?,
            passwords: Passwords::new(given, &user, database)?,
            methods: Methods::new(given)?,
            socket: SocketSettings::new(given)?,
            tls: TlsSettings::new(given, &hosts)?,
            // After a failover, the first host may be a standby.
            needs_primary: hosts.len() > 1 || matches!(role, Some("read-write" | "primary")),
            is_shuffled: given.one_of("load_balance_hosts", &["disable", "random"])?
                == Some("random"),
            is_pooled: given.one_of("pgbouncer", &["true", "false"])? == Some("true"),
            hosts,
            user,
            warnings,
            name,
        })
    }
}

fn login(given: &Parameters, user: &str, database: &str) -> Result<Config, String> {
    let application = given.text("application_name")?.or(given.text("fallback_application_name")?);
    let mut login = Config::new();
    login.user(user).dbname(database).application_name(application.unwrap_or("catga"));
    if let Some(options) = given.text("options")? {
        login.options(options);
    }
    login.channel_binding(
        match given.one_of("channel_binding", &["disable", "prefer", "require"])? {
            Some("disable") => ChannelBinding::Disable,
            Some("require") => ChannelBinding::Require,
            _ => ChannelBinding::Prefer,
        },
    );
    Ok(login)
}

catga_host::format_as!(Display for Location, |location| "{}", location.name);

catga_host::format_as!(Debug for Location, |location| "{}", location.name);
