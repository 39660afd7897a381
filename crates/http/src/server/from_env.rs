#[cfg(test)]
mod fuzz;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::time::Duration;

use catga_host::Environment;
use catga_runtime::Backups;

use crate::auth::rates::{EXPECTED_PROXY, Network};
use crate::server::error::ORIGIN_EXPECTED;
use crate::server::origins::CorsOrigin;
use crate::{AdminToken, ServeError};

/// The default port.
const PORT: u16 = 5001;

/// The address to listen on: `BIND` (127.0.0.1) and `PORT` (5001).
///
/// The default is loopback because a server authenticates no callers by default.
pub(crate) fn address(variables: &Environment) -> Result<SocketAddr, ServeError> {
    let ip = variables.bind()?.unwrap_or(IpAddr::V4(Ipv4Addr::LOCALHOST));
    Ok(SocketAddr::new(ip, variables.port()?.unwrap_or(PORT)))
}

/// True if `BIND` is set: the server then listens on that address alone.
pub(crate) fn has_bind(variables: &Environment) -> bool {
    variables.bind().is_ok_and(|ip| ip.is_some())
}

/// Validates the environment variables that a [`Server`](crate::Server) reads, so that a program can fail
/// before it opens anything.
///
/// ```
/// catga_http::check_environment()?;
/// # Ok::<(), catga_http::ServeError>(())
/// ```
///
/// # Errors
/// When a variable is invalid.
pub fn check_environment() -> Result<(), ServeError> {
    let variables = Environment::of_process();
    address(&variables)?;
    idle_timeout(&variables)?;
    drain_wait(&variables)?;
    trusted_proxies(&variables)?;
    cors_origins(&variables).map(drop)
}

/// The token in `ADMIN_TOKEN`.
pub(crate) fn admin_token(variables: &Environment) -> Result<Option<AdminToken>, ServeError> {
    let token = variables.secret("ADMIN_TOKEN")?;
    let token = token.map(|token| AdminToken::new(&token)).transpose();
    token.map_err(ServeError::AdminToken)
}

/// The backup directory `BACKUP_DIR`, and the number of backups to keep there, `BACKUP_KEEP`. None if no
/// directory is set.
///
/// [`serve`](crate::serve) calls it; a program that runs a [`Server`](crate::Server) calls it itself.
///
/// # Errors
/// When a variable is invalid, as when `BACKUP_KEEP` is not a number above 0.
pub fn backups_from_env() -> Result<Option<Backups>, ServeError> {
    backups(&Environment::of_process())
}

/// As [`backups_from_env`], with other variables, such as those of a configuration.
///
/// ```
/// let variables = catga_host::Environment::from_iter([("BACKUP_DIR", "/backups")]);
/// assert!(catga_http::backups_from_variables(&variables)?.is_some());
/// # Ok::<(), catga_http::ServeError>(())
/// ```
///
/// # Errors
/// As for [`backups_from_env`].
pub fn backups_from_variables(variables: &Environment) -> Result<Option<Backups>, ServeError> {
    backups(variables)
}

pub(crate) fn backups(variables: &Environment) -> Result<Option<Backups>, ServeError> {
    let expected = "it must be the number of backups to keep, such as 30";
    let keep = variables.parse::<NonZeroUsize>("BACKUP_KEEP", expected)?;
    let Some(dir) = variables.path("BACKUP_DIR")? else {
        if keep.is_some() {
            tracing::warn!(
                "BACKUP_KEEP has no effect because BACKUP_DIR is not set: no backups are made"
            );
        }
        return Ok(None);
    };
    Ok(Some(match keep {
        Some(keep) => Backups::new(dir).keep(keep.get()),
        None => Backups::new(dir),
    }))
}

/// How long a connection is kept open between requests: `HTTP_IDLE_TIMEOUT`.
pub(crate) fn idle_timeout(variables: &Environment) -> Result<Option<Duration>, ServeError> {
    let name = "HTTP_IDLE_TIMEOUT";
    let expected = "it must be a time above 0 in seconds, such as 75, or as 75s or 2m";
    match variables.duration(name, expected)? {
        Some(Duration::ZERO) => {
            Err(ServeError::Environment { name, value: "0".to_owned(), expected })
        }
        time => Ok(time),
    }
}

/// How long a draining server still accepts connections: `DRAIN_WAIT`.
pub(crate) fn drain_wait(variables: &Environment) -> Result<Option<Duration>, ServeError> {
    let expected = "it must be a time in seconds, such as 30, or as 500ms, 30s or 2m";
    Ok(variables.duration("DRAIN_WAIT", expected)?)
}

/// The allowed CORS origins: `CORS_ORIGINS`, separated by commas.
pub(crate) fn cors_origins(variables: &Environment) -> Result<Vec<CorsOrigin>, ServeError> {
    let read = |value: String| {
        let (name, expected) = ("CORS_ORIGINS", ORIGIN_EXPECTED);
        value.parse().map_err(|()| ServeError::Environment { name, value, expected })
    };
    variables.list("CORS_ORIGINS")?.into_iter().map(read).collect()
}

/// The networks of the trusted proxies: `TRUSTED_PROXIES`, separated by commas.
pub(crate) fn trusted_proxies(variables: &Environment) -> Result<Vec<Network>, ServeError> {
    let (name, expected) = ("TRUSTED_PROXIES", EXPECTED_PROXY);
    let read = |value: String| {
        value.parse().map_err(|()| ServeError::Environment { name, value, expected })
    };
    variables.list(name)?.into_iter().map(read).collect()
}

/// The URL of a node that listens on `address`, for peers and people.
pub(crate) fn endpoint(scheme: &str, address: SocketAddr) -> String {
    let ip = address.ip();
    if ip.is_loopback() || ip.is_unspecified() {
        format!("{scheme}://localhost:{}", address.port())
    } else {
        format!("{scheme}://{address}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with<const N: usize>(variables: [(&str, &str); N]) -> Result<String, String> {
        let address = address(&Environment::from_iter(variables));
        address.map(|address| address.to_string()).map_err(|error| error.to_string())
    }

    #[test]
    fn port_and_bind_set_the_address() {
        assert_eq!(with([]), Ok("127.0.0.1:5001".to_owned()));
        assert_eq!(with([("PORT", "8080"), ("BIND", "::")]), Ok("[::]:8080".to_owned()));
        assert_eq!(with([("PORT", ""), ("BIND", " ")]), with([]));
        assert_eq!(
            with([("PORT", "http")]),
            Err("the environment variable PORT is `http`: it must be a port number from 0 to \
                 65535, such as 5001"
                .to_owned())
        );
        assert_eq!(with([("BIND", "localhost")]), with([]));
        assert!(with([("BIND", "here")]).is_err_and(|error| error.contains("BIND")));
    }

    #[test]
    fn backup_dir_and_backup_keep_set_the_backups() {
        let with = |dir: &str, keep: &str| {
            let variables = Environment::from_iter([("BACKUP_DIR", dir), ("BACKUP_KEEP", keep)]);
            backups(&variables).map_err(|error| error.to_string())
        };
        assert_eq!(with(" ", "3"), Ok(None));
        assert_eq!(with("/b", ""), Ok(Some(Backups::new("/b"))));
        assert_eq!(with("/b", " 3 "), Ok(Some(Backups::new("/b").keep(3))));
        for wrong in ["0", "-1", "all"] {
            let why = with("/b", wrong).expect_err("not a number above 0");
            assert!(why.contains("BACKUP_KEEP") && why.contains(wrong), "{why}");
        }
    }

    #[test]
    fn an_error_names_the_variable_of_an_invalid_token_and_hides_the_token() {
        for wrong in ["", "\n", "'0123456789abcdef'"] {
            let variables = Environment::from_iter([("ADMIN_TOKEN", wrong)]);
            let why = admin_token(&variables).expect_err("it is no token").to_string();
            assert!(why.contains("ADMIN_TOKEN") && !why.contains("0123456789abcdef"), "{why}");
        }
    }

    #[test]
    fn durations_may_have_units_and_an_invalid_one_is_reported_by_name() {
        let idle =
            |value: &str| idle_timeout(&Environment::from_iter([("HTTP_IDLE_TIMEOUT", value)]));
        let drain = |value: &str| drain_wait(&Environment::from_iter([("DRAIN_WAIT", value)]));
        assert_eq!(drain("").expect("not set"), None);
        assert_eq!(drain("0").expect("a time"), Some(Duration::ZERO));
        assert_eq!(drain("0.5").expect("a time"), Some(Duration::from_millis(500)));
        assert_eq!(idle("75s").expect("a time"), Some(Duration::from_secs(75)));
        for wrong in ["0", "soon"] {
            let why = idle(wrong).expect_err("not a duration above 0").to_string();
            assert!(why.contains("HTTP_IDLE_TIMEOUT") && why.contains(wrong), "{why}");
        }
    }

    #[test]
    fn cors_origins_are_separated_by_commas_and_an_invalid_one_is_reported_by_name() {
        let with = |value: &str| cors_origins(&Environment::from_iter([("CORS_ORIGINS", value)]));
        let both = with(" http://localhost:3000/,\nhttps://shop.example ").expect("two origins");
        let read = |text: &str| text.parse::<CorsOrigin>().expect("an origin");
        assert_eq!(both, [read("http://localhost:3000"), read("https://shop.example")]);
        assert_eq!(with("").expect("none"), []);
        let why = with("http://a,shop.example").expect_err("no scheme").to_string();
        assert!(why.contains("CORS_ORIGINS is `shop.example`"), "{why}");
    }

    #[test]
    fn the_endpoint_of_a_loopback_or_wildcard_address_is_localhost() {
        let endpoint = |address: &str| endpoint("http", address.parse().expect("an address"));
        assert_eq!(endpoint("127.0.0.1:5001"), "http://localhost:5001");
        assert_eq!(endpoint("0.0.0.0:80"), "http://localhost:80");
        assert_eq!(endpoint("10.0.0.7:80"), "http://10.0.0.7:80");
    }
}
