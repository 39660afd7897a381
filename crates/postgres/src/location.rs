use std::fmt;
use std::time::Duration;

use catga_host::Environment;
use percent_encoding::percent_decode_str;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, SslMode};

use crate::tls::TlsSettings;

/// The connect timeout, unless the URL has a `connect_timeout`.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The idle time before the first TCP keepalive probe.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(10);

/// The time between keepalive probes, of which [`KEEPALIVE_RETRIES`] may fail.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
const KEEPALIVE_RETRIES: u32 = 3;

/// The driver's default for `keepalives_idle`.
const DRIVER_KEEPALIVE_IDLE: Duration = Duration::from_secs(2 * 60 * 60);

/// The variables of libpq that demand TLS, with their options. Values that would turn TLS off are not taken.
const TLS_VARIABLES: [(&str, &str); 4] = [
    ("PGSSLMODE", "sslmode"),
    ("PGSSLROOTCERT", "sslrootcert"),
    ("PGSSLCERT", "sslcert"),
    ("PGSSLKEY", "sslkey"),
];

const EXAMPLE: &str = "postgres://user:password@host/database";

/// Where the server is, and how to connect to it. Only [`config`](Self::config) has the password.
pub(crate) struct Location {
    pub(crate) config: Config,
    pub(crate) tls: TlsSettings,
    /// The hosts and the database, for logs and errors.
    name: String,
}

impl Location {
    /// Reads a URL such as `postgres://user:password@host/database?sslmode=require`. The TLS options that it lacks come
    /// from libpq's `variables`.
    ///
    /// # Errors
    /// When the URL is invalid. The error never quotes the URL, which may contain a password.
    pub(crate) fn parse(url: &str, variables: &Environment) -> Result<Self, String> {
        let url = url.trim();
        let schemes = ["postgres://", "postgresql://"];
        let Some(scheme) = schemes.into_iter().find(|scheme| url.starts_with(scheme)) else {
            return Err(format!("the URL of PostgreSQL must look like {EXAMPLE}"));
        };
        let host = url.find('@').map_or(scheme.len(), |at| at + 1);
        let (base, options) = match url[host..].find('?') {
            Some(at) => (&url[..host + at], &url[host + at + 1..]),
            None => (url, ""),
        };
        if base[host..].contains('@') {
            let problem = "the user or the password in the URL of PostgreSQL has an `@`";
            return Err(format!("{problem}: write it as `%40`"));
        }
        let mut tls = TlsSettings::default();
        let binding = variables.text("PGCHANNELBINDING").map_err(|error| error.to_string())?;
        // First, so that the URL overrides it.
        let binding = binding.filter(|it| it == "require").map(|_| "channel_binding=require");
        let mut others = Vec::from_iter(binding);
        for (variable, option) in TLS_VARIABLES {
            let value = variables.text(variable).map_err(|error| error.to_string())?;
            let is_weak =
                |value: &String| option == "sslmode" && ["disable", "allow"].contains(&&**value);
            if let Some(value) = value.filter(|value| !is_weak(value)) {
                tls.set(option, &value).map_err(|why| format!("{variable}: {why}"))?;
            }
        }
        for option in options.split('&').filter(|option| !option.is_empty()) {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let value = percent_decode_str(value).decode_utf8();
            let value = value.map_err(|_| format!("the option `{name}` is not UTF-8"))?;
            if !tls.set(name, &value)? {
                others.push(option);
            }
        }
        let config: Config = format!("{base}?{}", others.join("&")).parse().map_err(invalid)?;
        Self::new(config, tls)
    }

    fn new(mut config: Config, mut tls: TlsSettings) -> Result<Self, String> {
        let hosts = config.get_hosts();
        if hosts.is_empty() {
            return Err(format!("the URL of PostgreSQL has no host: write it as {EXAMPLE}"));
        }
        // As in libpq: a socket in the file system needs no TLS.
        if hosts.iter().all(|host| !matches!(host, Host::Tcp(_))) {
            tls = TlsSettings::disabled();
        }
        let name = name(&config);
        config.ssl_mode(match tls.check()? {
            None => SslMode::Disable,
            Some(false) => SslMode::Prefer,
            Some(true) => SslMode::Require,
        });
        if config.get_connect_timeout().is_none() {
            config.connect_timeout(CONNECT_TIMEOUT);
        }
        if config.get_application_name().is_none() {
            config.application_name("catga");
        }
        if config.get_keepalives_idle() == DRIVER_KEEPALIVE_IDLE {
            config.keepalives_idle(KEEPALIVE_IDLE);
        }
        if config.get_keepalives_interval().is_none() {
            config.keepalives_interval(KEEPALIVE_INTERVAL);
        }
        if config.get_keepalives_retries().is_none() {
            config.keepalives_retries(KEEPALIVE_RETRIES);
        }
        if config.get_tcp_user_timeout().is_none() {
            config.tcp_user_timeout(KEEPALIVE_IDLE + KEEPALIVE_INTERVAL * KEEPALIVE_RETRIES);
        }
        Ok(Self { config, tls, name })
    }

    /// The connect timeout of the URL, or the default.
    pub(crate) fn connect_timeout(&self) -> Duration {
        self.config.get_connect_timeout().copied().unwrap_or(CONNECT_TIMEOUT)
    }
}

/// Such as `db1:5432,db2:5432/shop`.
fn name(config: &Config) -> String {
    let hosts = hosts(config);
    match config.get_dbname() {
        Some(database) => format!("{hosts}/{database}"),
        None => hosts,
    }
}

/// Such as `db1:5432,db2:5432`.
pub(crate) fn hosts(config: &Config) -> String {
    let ports = config.get_ports();
    let hosts = config.get_hosts().iter().enumerate().map(|(index, host)| match host {
        Host::Tcp(host) => {
            let port = ports.get(index).or(ports.first()).copied().unwrap_or(5432);
            format!("{host}:{port}")
        }
        #[cfg(unix)]
        Host::Unix(directory) => directory.display().to_string(),
    });
    hosts.collect::<Vec<_>>().join(",")
}

fn invalid(error: tokio_postgres::Error) -> String {
    let reason = error.into_source().map_or_else(String::new, |source| format!(": {source}"));
    format!("the URL of PostgreSQL is invalid{reason}")
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl fmt::Debug for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(url: &str) -> Location {
        Location::parse(url, &Environment::from_iter([("", "")])).expect("a valid URL")
    }

    #[test]
    fn a_location_is_shown_without_its_password() {
        let location = parse("postgres://shop:secret@db1,db2:5433/sales?connect_timeout=3");
        assert_eq!(format!("{location} {location:?}"), ["db1:5432,db2:5433/sales"; 2].join(" "));
        assert_eq!(location.config.get_password(), Some(&b"secret"[..]));
        assert_eq!(location.connect_timeout(), Duration::from_secs(3));
    }

    #[test]
    fn an_invalid_url_is_explained_and_not_quoted() {
        let reason = |url: &str| {
            Location::parse(url, &Environment::from_iter([("", "")])).expect_err("it is invalid")
        };
        for url in [
            "mysql://u:secret@host/db",
            "host=db password=secret",
            "postgres://u:p@secret@host/db",
            "postgres://u:secret@/db",
            "postgres://u:secret@host:port/db",
            "postgres://u:secret@host/db?sslmode=maybe",
            "postgres://u:secret@host/db?colour=blue",
            "postgres://u:secret@host/db?sslmode=verify-full",
        ] {
            let reason = reason(url);
            assert!(!reason.contains("secret"), "{reason}");
        }
        assert!(reason("postgres://u:p@ss@host/db").contains("write it as `%40`"));
        assert!(reason("postgres://u@host/db?colour=blue").contains("unknown option `colour`"));
    }

    #[test]
    fn the_variables_of_libpq_demand_tls_unless_the_url_says_otherwise() {
        let mode = |url: &str, value: &str| {
            let location = Location::parse(url, &Environment::from_iter([("PGSSLMODE", value)]));
            location.map(|location| location.config.get_ssl_mode())
        };
        assert_eq!(mode("postgres://u@host/db", "require"), Ok(SslMode::Require));
        assert_eq!(mode("postgres://u@host/db?sslmode=disable", "require"), Ok(SslMode::Disable));
        assert_eq!(mode("postgres://u@host/db", "disable"), Ok(SslMode::Prefer));
        assert!(mode("postgres://u@host/db", "verify-full").is_err_and(|why| why.contains("CA")));
        assert!(
            mode("postgres://u@host/db", "required").is_err_and(|why| why.contains("PGSSLMODE"))
        );
    }

    #[test]
    fn tls_is_used_as_the_url_says() {
        let mode = |url: &str| parse(url).config.get_ssl_mode();
        assert_eq!(mode("postgres://u@host/db"), SslMode::Prefer);
        assert_eq!(mode("postgres://u@host/db?sslmode=disable"), SslMode::Disable);
        assert_eq!(mode("postgres://u@host/db?sslmode=require"), SslMode::Require);
        assert_eq!(mode("postgres://u@host/db?sslrootcert=system"), SslMode::Require);
        assert_eq!(mode("postgres://u@%2Frun%2Fpostgresql/db?sslmode=require"), SslMode::Disable);
    }
}
