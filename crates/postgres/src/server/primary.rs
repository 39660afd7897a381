//! Detects that the hosts of a URL have more than one primary. After a failover, the former primary accepts writes
//! again once its machine restarts, and nodes that used both would keep two journals.

use super::ConnectError;
use crate::session::Session;

/// Differs between two running servers, also if one is a copy of the other.
const STARTED: &str = "select extract(epoch from pg_postmaster_start_time())";

/// The name of a WAL file begins with its timeline, which each promotion raises.
const TIMELINE: &str = "select left(pg_walfile_name(pg_current_wal_lsn()), 8)";

/// A server that accepts writes. A value is none if the server does not tell it, as some managed ones do not.
#[derive(Clone, Debug)]
pub(super) struct Primary {
    /// Its host and port in the URL.
    name: String,
    started: Option<String>,
    timeline: Option<u32>,
}

impl Primary {
    /// Asks the server of `session`.
    ///
    /// # Errors
    /// When the connection fails.
    pub(super) async fn ask(
        session: &Session,
        name: String,
    ) -> Result<Self, tokio_postgres::Error> {
        let started = value(session, STARTED).await?;
        let timeline = value(session, TIMELINE).await?;
        let timeline = timeline.and_then(|hex| u32::from_str_radix(&hex, 16).ok());
        Ok(Self { name, started, timeline })
    }

    /// False if `other` is another server, or has restarted.
    pub(super) fn is(&self, other: &Self) -> bool {
        self.started == other.started
    }

    /// Checks that this is the only server among all that were `found`, and that it does not precede the one in use
    /// `before`.
    pub(super) fn check<'a>(
        &self,
        mut found: impl Iterator<Item = &'a Self>,
        before: Option<&Self>,
    ) -> Result<(), ConnectError> {
        if let Some(other) = found.find(|other| !self.is(other)) {
            return Err(ConnectError::Ambiguous(format!(
                "both {self} and {other} accept writes, so nodes could keep two journals: stop the former primary, \
                 which has the lower timeline, or make it a standby"
            )));
        }
        match before.filter(|before| before.name != self.name && self.timeline.is_some()) {
            Some(before) if self.timeline < before.timeline => {
                Err(ConnectError::Ambiguous(format!(
                    "{self} is a former primary, and lacks what was written to {before}: bring that server back, or \
                 restart this node to accept the loss"
                )))
            }
            _ => Ok(()),
        }
    }
}

impl std::fmt::Display for Primary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)?;
        self.timeline.map_or(Ok(()), |timeline| write!(f, " (timeline {timeline})"))
    }
}

/// The only value of a query; none if the server refuses it.
async fn value(session: &Session, sql: &str) -> Result<Option<String>, tokio_postgres::Error> {
    match session.last_value(sql).await {
        Ok(value) => Ok(value),
        Err(error) if crate::error::is_disconnected(&error) => Err(error),
        Err(_) => Ok(None),
    }
}
