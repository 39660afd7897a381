//! Tries the hosts of a URL in turn. The driver would wait for a silent host without a limit, and keep only the error
//! of the last host.

use std::error::Error as _;
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tokio::net::lookup_host;
use tokio::time::timeout;
use tokio_postgres::Config;
use tokio_postgres::config::{Host, LoadBalanceHosts, TargetSessionAttrs};

use super::ConnectError;
use super::primary::Primary;
use crate::location::hosts;
use crate::session::Session;

/// The index of a host in the URL, and one of its addresses unless it is a socket in the file system.
type Target = (usize, Option<IpAddr>);

/// Chooses among the hosts of one URL.
#[derive(Debug, Default)]
pub(super) struct Hosts {
    /// Tried first, so that an unresponsive host does not delay every connection.
    last_primary: Mutex<Option<(Target, Primary)>>,
}

/// How informative a connection failure is, from least to most.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    Unreachable,
    OtherRole,
    Answered,
    WrongLogin,
}

impl Hosts {
    /// Calls `attempt` for each address of each host until one succeeds. Each call has `limit` for itself. A
    /// primary is looked for at all addresses at once, since only one of them may be that.
    ///
    /// # Errors
    /// The most relevant failure; among equal ones, the first.
    pub(super) async fn connect<F: Future<Output = Result<Session, tokio_postgres::Error>>>(
        &self,
        config: &Config,
        limit: Duration,
        attempt: impl Fn(Config) -> F,
    ) -> Result<Session, ConnectError> {
        let attempt = &|config| {
            let limited = timeout(limit, attempt(config));
            async move { limited.await.map_err(|_| no_answer(limit))?.map_err(ConnectError::Driver) }
        };
        let count = config.get_hosts().len();
        if ![0, count].contains(&config.get_hostaddrs().len())
            || ![0, 1, count].contains(&config.get_ports().len())
        {
            // The driver explains what is wrong.
            return attempt(config.clone()).await;
        }
        let needs_primary = config.get_target_session_attrs() == TargetSessionAttrs::ReadWrite;
        let identified = |target| async move {
            let one = with_target(config, target);
            let name = hosts(&one);
            let session = attempt(one).await?;
            let primary = timeout(limit, Primary::ask(&session.client, name)).await;
            let primary = primary.map_err(|_| no_answer(limit))?.map_err(ConnectError::Driver)?;
            Ok((session, target, primary))
        };
        let before = self.last_primary().clone().filter(|_| needs_primary);
        let (mut errors, mut failed) = (Vec::new(), None);
        if let Some((target, before)) = &before {
            match identified(*target).await {
                Ok((session, _, primary)) if primary.is(before) => return Ok(session),
                // It has restarted, and a standby may have been promoted meanwhile.
                Ok(_) => {}
                Err(error) => {
                    errors.push(error);
                    failed = Some(*target);
                }
            }
        }
        let mut targets = targets(config, limit, &mut errors).await;
        if needs_primary && (targets.len() > 1 || before.is_some()) {
            targets.retain(|target| Some(*target) != failed);
            let answers = join_all(targets.into_iter().map(identified)).await.into_iter();
            let found: Vec<_> =
                answers.filter_map(|it| it.map_err(|error| errors.push(error)).ok()).collect();
            if let Some((_, _, first)) = found.first() {
                first.check(found.iter().map(|it| &it.2), before.as_ref().map(|it| &it.1))?;
            }
            if let Some((session, target, primary)) = found.into_iter().next() {
                *self.last_primary() = Some((target, primary));
                return Ok(session);
            }
        } else {
            for target in targets {
                match attempt(with_target(config, target)).await {
                    Ok(session) => return Ok(session),
                    Err(error) => errors.push(error),
                }
            }
        }
        let error = errors.into_iter().rev().max_by_key(relevance);
        Err(error.unwrap_or_else(|| ConnectError::NoAnswer("the host has no address".to_owned())))
    }

    fn last_primary(&self) -> MutexGuard<'_, Option<(Target, Primary)>> {
        self.last_primary.lock()
    }
}

/// All addresses of all hosts, shuffled if the URL asks for that. Adds the failed lookups to `errors`.
async fn targets(config: &Config, limit: Duration, errors: &mut Vec<ConnectError>) -> Vec<Target> {
    let lookups = (0..config.get_hosts().len()).map(|index| addresses(config, index, limit));
    let mut targets = Vec::new();
    for (index, found) in join_all(lookups).await.into_iter().enumerate() {
        let found = found.map_err(|error| errors.push(error)).unwrap_or_default();
        targets.extend(found.into_iter().map(|address| (index, address)));
    }
    if config.get_load_balance_hosts() == LoadBalanceHosts::Random {
        targets.sort_by_cached_key(|_| RandomState::new().hash_one(0));
    }
    targets
}

async fn addresses(
    config: &Config,
    index: usize,
    limit: Duration,
) -> Result<Vec<Option<IpAddr>>, ConnectError> {
    match (&config.get_hosts()[index], config.get_hostaddrs().get(index)) {
        (Host::Tcp(name), None) => match timeout(limit, lookup_host((name.as_str(), 0))).await {
            Ok(Ok(found)) => Ok(found.map(|address| Some(address.ip())).collect()),
            Ok(Err(error)) => Err(ConnectError::NoAnswer(error.to_string())),
            Err(_) => Err(no_answer(limit)),
        },
        (_, address) => Ok(vec![address.copied()]),
    }
}

/// A copy of `all` with one host. The driver cannot remove hosts.
fn with_target(all: &Config, (index, address): Target) -> Config {
    let mut one = Config::new();
    match &all.get_hosts()[index] {
        Host::Tcp(name) => one.host(name),
        #[cfg(unix)]
        Host::Unix(directory) => one.host_path(directory),
    };
    one.ssl_mode(all.get_ssl_mode())
        .ssl_negotiation(all.get_ssl_negotiation())
        .keepalives(all.get_keepalives())
        .keepalives_idle(all.get_keepalives_idle())
        .target_session_attrs(all.get_target_session_attrs())
        .channel_binding(all.get_channel_binding());
    let ports = all.get_ports();
    set(&mut one, Config::port, ports.get(index).or(ports.first()).copied());
    set(&mut one, Config::hostaddr, address);
    set(&mut one, Config::user, all.get_user());
    set(&mut one, Config::password, all.get_password());
    set(&mut one, Config::dbname, all.get_dbname());
    set(&mut one, Config::options, all.get_options());
    set(&mut one, Config::application_name, all.get_application_name());
    set(&mut one, Config::connect_timeout, all.get_connect_timeout().copied());
    set(&mut one, Config::tcp_user_timeout, all.get_tcp_user_timeout().copied());
    set(&mut one, Config::keepalives_interval, all.get_keepalives_interval());
    set(&mut one, Config::keepalives_retries, all.get_keepalives_retries());
    one
}

fn set<T>(config: &mut Config, setter: fn(&mut Config, T) -> &mut Config, value: Option<T>) {
    if let Some(value) = value {
        setter(config, value);
    }
}

fn no_answer(limit: Duration) -> ConnectError {
    ConnectError::NoAnswer(format!("no answer within {limit:?}"))
}

fn relevance(error: &ConnectError) -> Relevance {
    let ConnectError::Driver(error) = error else { return Relevance::Unreachable };
    if let Some(code) = error.code() {
        // Passwords; no such database; no permission; all errors of PgBouncer.
        let is_login =
            ["28", "3D000", "42501", "08P01"].iter().any(|it| code.code().starts_with(it));
        return if is_login { Relevance::WrongLogin } else { Relevance::Answered };
    }
    match error.source().and_then(|source| source.downcast_ref::<io::Error>()) {
        Some(cause) if cause.raw_os_error().is_some() => Relevance::Unreachable,
        // The driver's check of `target_session_attrs`.
        Some(cause) if cause.kind() == io::ErrorKind::PermissionDenied => Relevance::OtherRole,
        // A certificate.
        Some(cause) if cause.kind() == io::ErrorKind::InvalidData => Relevance::Answered,
        Some(_) => Relevance::Unreachable,
        None if error.is_closed() => Relevance::Unreachable,
        // The server needs a password, or has no TLS.
        None => Relevance::Answered,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_for_one_host_keeps_all_options() {
        let options = "shop?options=-cx%3D1&application_name=a&sslmode=require&sslnegotiation=direct&\
                       connect_timeout=1&tcp_user_timeout=2&keepalives=0&keepalives_idle=3&keepalives_interval=4&\
                       keepalives_retries=5&target_session_attrs=read-write&channel_binding=require";
        let parse =
            |hosts| format!("postgres://u:p@{hosts}/{options}").parse::<Config>().expect("valid");
        assert_eq!(with_target(&parse("a:1,b:2"), (1, None)), parse("b:2"));
    }
}
