//! Tries the hosts of a connection string in turn, each with a timeout, and keeps the most informative error.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::ConnectError;
use super::connector::{Connector, Target};
use super::primary::Primary;
use crate::location::{Host, Location};
use crate::session::Session;

/// Chooses among the hosts of one connection string.
pub(super) struct Hosts {
    pub(super) connector: Connector,
    /// Tried first, so that an unresponsive host does not delay every connection.
    last_primary: Mutex<Option<(Target, Primary)>>,
}

impl Hosts {
    pub(super) fn new(connector: Connector) -> Self {
        Self { connector, last_primary: Mutex::default() }
    }

    /// Tries each address of each host until one succeeds. A primary is looked for at all addresses at once, since only
    /// one of them may be that.
    ///
    /// # Errors
    /// The most relevant failure; among equal ones, the first.
    pub(super) async fn connect(&self, needs_primary: bool) -> Result<Session, ConnectError> {
        let location = &*self.connector.location;
        let limit = location.socket.login_timeout();
        let attempt = &|target| {
            // Boxed, since it is large.
            let limited = timeout(limit, Box::pin(self.connector.connect(target, needs_primary)));
            async move { limited.await.map_err(|_| no_answer(limit))? }
        };
        let identified = |target: Target| async move {
            let session = attempt(target).await?;
            let name = location.hosts[target.0].to_string();
            let primary = timeout(limit, Primary::ask(&session, name)).await;
            let primary = primary.map_err(|_| no_answer(limit))??;
            Ok::<_, ConnectError>((session, target, primary))
        };
        let before = if needs_primary { self.last_primary.lock().clone() } else { None };
        let mut errors = Vec::new();
        let mut failed = None;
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
        let mut targets = targets(location, limit, &mut errors).await;
        if needs_primary && (targets.len() > 1 || before.is_some()) {
            targets.retain(|target| Some(*target) != failed);
            let answers = join_all(targets.into_iter().map(identified)).await.into_iter();
            let found: Vec<_> = answers
                .filter_map(|answer| answer.map_err(|error| errors.push(error)).ok())
                .collect();
            if let Some((_, _, first)) = found.first() {
                first.check(
                    found.iter().map(|answer| &answer.2),
                    before.as_ref().map(|before| &before.1),
                )?;
            }
            if let Some((session, target, primary)) = found.into_iter().next() {
                *self.last_primary.lock() = Some((target, primary));
                return Ok(session);
            }
        } else {
            for target in targets {
                match attempt(target).await {
                    Ok(session) => return Ok(session),
                    Err(error) => errors.push(error),
                }
            }
        }
        let error = errors.into_iter().rev().max_by_key(ConnectError::relevance);
        Err(error.unwrap_or_else(|| ConnectError::NoAnswer("the host has no address".to_owned())))
    }
}

/// All addresses of all hosts, shuffled if the string asks for that. Adds the failed lookups to `errors`.
async fn targets(
    location: &Location,
    limit: Duration,
    errors: &mut Vec<ConnectError>,
) -> Vec<Target> {
    let lookups = location.hosts.iter().map(|host| addresses(host, limit));
    let mut targets = Vec::new();
    for (index, found) in join_all(lookups).await.into_iter().enumerate() {
        let found = found.map_err(|error| errors.push(error)).unwrap_or_default();
        targets.extend(found.into_iter().map(|address| (index, address)));
    }
    if location.is_shuffled {
        targets.sort_by_cached_key(|_| RandomState::new().hash_one(0));
    }
    targets
}

async fn addresses(host: &Host, limit: Duration) -> Result<Vec<Option<IpAddr>>, ConnectError> {
    if host.is_socket() || host.address.is_some() {
        return Ok(vec![host.address]);
    }
    let found =
        timeout(limit, lookup_host((&*host.name, 0))).await.map_err(|_| no_answer(limit))?;
    Ok(found?.map(|address| Some(address.ip())).collect())
}

fn no_answer(limit: Duration) -> ConnectError {
    ConnectError::NoAnswer(format!("no answer within {limit:?}"))
}
