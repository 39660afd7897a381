//! Reads a server's settings from the node's configuration, or from environment variables if the node has none.

#[cfg(test)]
mod fuzz;

use std::net::{Ipv4Addr, SocketAddr};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use catga_config::{BackupSettings, HttpSettings, SETTINGS, Setting, Settings};
use catga_host::Environment;
use catga_runtime::{Backups, Node};

use crate::auth::rates::{EXPECTED_PROXY, Network};
use crate::error::ORIGIN_EXPECTED;
use crate::server::origins::CorsOrigin;
use crate::{AdminToken, ServeError};

/// The settings of the node's configuration, or else those in the variables of the process.
pub(super) fn settings(node: &Node) -> Arc<Settings> {
    let of_process = || Arc::new(SETTINGS.read(&Environment::of_process()));
    node.configured_settings().cloned().unwrap_or_else(of_process)
}

/// The setting `http.public`. A server beyond loopback reports an invalid value.
pub(super) fn is_public(http: &HttpSettings) -> bool {
    matches!(http.public.or_built_in(), Ok(true))
}

/// The address to listen on. The default is loopback because a server authenticates no callers by default.
pub(super) fn address(http: &HttpSettings) -> Result<SocketAddr, ServeError> {
    let ip = http.bind.get()?.unwrap_or(Ipv4Addr::LOCALHOST.into());
    Ok(SocketAddr::new(ip, http.port.or_built_in()?))
}

pub(super) fn admin_token(http: &HttpSettings) -> Result<Option<AdminToken>, ServeError> {
    let token = http.admin_token.get()?.map(|token| AdminToken::new(&token));
    token.transpose().map_err(ServeError::AdminToken)
}

/// Applies `settings` to the backups of the program, or to new ones.
pub(super) fn backups(
    of_program: Option<Backups>,
    settings: &BackupSettings,
) -> Result<Option<Backups>, ServeError> {
    let keep = settings.keep.get()?;
    let backups = match (of_program, settings.dir.get()?) {
        (Some(backups), Some(dir)) => Some(backups.with_dir(dir)),
        (backups, dir) => backups.or(dir.map(Backups::new)),
    };
    if let Some(age) = settings.keep.age() {
        return Ok(backups.map(|backups| backups.keep_for(age)));
    }
    let Some(keep) = keep else { return Ok(backups) };
    Ok(backups.map(|backups| backups.keep(keep.get())))
}

pub(super) fn idle_timeout(http: &HttpSettings) -> Result<Option<Duration>, ServeError> {
    let name = http.idle_timeout.variable();
    let expected = "it must be a time above 0, such as 75s or 2m";
    match http.idle_timeout.get()? {
        Some(Duration::ZERO) => Err(ServeError::Environment { name, value: "0".into(), expected }),
        time => Ok(time),
    }
}

pub(super) fn cors_origins(http: &HttpSettings) -> Result<Vec<CorsOrigin>, ServeError> {
    items(&http.cors_origins, ORIGIN_EXPECTED)
}

pub(super) fn trusted_proxies(http: &HttpSettings) -> Result<Vec<Network>, ServeError> {
    items(&http.trusted_proxies, EXPECTED_PROXY)
}

fn items<T: FromStr>(
    list: &Setting<Vec<String>>,
    expected: &'static str,
) -> Result<Vec<T>, ServeError> {
    let name = list.variable();
    let read = |value: String| {
        value.parse().map_err(|_| ServeError::Environment { name, value, expected })
    };
    list.get()?.into_iter().flatten().map(read).collect()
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

    fn http(name: &str, value: &str) -> HttpSettings {
        SETTINGS.http.read(&Environment::from_iter([(name, value)]))
    }

    fn with<const N: usize>(variables: [(&str, &str); N]) -> Result<String, String> {
        let address = address(&SETTINGS.http.read(&Environment::from_iter(variables)));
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
            backups(None, &SETTINGS.backup.read(&variables)).map_err(|error| error.to_string())
        };
        assert_eq!(with(" ", "3"), Ok(None));
        assert_eq!(with("/b", ""), Ok(Some(Backups::new("/b"))));
        assert_eq!(with("/b", " 3 "), Ok(Some(Backups::new("/b").keep(3))));
        let month = Duration::from_hours(30 * 24);
        assert_eq!(with("/b", "30d"), Ok(Some(Backups::new("/b").keep_for(month))));
        for wrong in ["0", "-1", "all"] {
            let why = with("/b", wrong).expect_err("not a number above 0");
            assert!(why.contains("BACKUP_KEEP") && why.contains(wrong), "{why}");
        }
    }

    #[test]
    fn an_error_names_the_variable_of_an_invalid_token_and_hides_the_token() {
        for wrong in ["", "\n", "'0123456789abcdef'"] {
            let why =
                admin_token(&http("ADMIN_TOKEN", wrong)).expect_err("it is no token").to_string();
            assert!(why.contains("ADMIN_TOKEN") && !why.contains("0123456789abcdef"), "{why}");
        }
    }

    #[test]
    fn durations_may_have_units_and_an_invalid_one_is_reported_by_name() {
        let idle = |value: &str| idle_timeout(&http("HTTP_IDLE_TIMEOUT", value));
        let drain = |value: &str| http("DRAIN_WAIT", value).grace.get();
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
        let with = |value: &str| cors_origins(&http("CORS_ORIGINS", value));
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
