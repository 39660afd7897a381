//! Owns the passes, by which the dashboard logs in. A secret goes in; a name and a role come out.
//!
//! Passes are records of the journal. A node that cannot record one keeps it in its memory, since operators need the
//! dashboard most when the cluster has no quorum.
//!
//! These invariants hold for passes:
//! - A node stores only the hash of a pass. No log contains a pass, and no link contains an admin token.
//! - A route admits a pass only if it names a least role. No route of the program does, and a pass never creates
//!   another.
//! - No response to a viewer contains a key, a payload, a principal, a tag, the name of a step or the text of an error.
//! - Checking a pass needs no quorum. A recorded pass counts only in the incarnation in which it was created.

use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use catga_operator_api::passes::{Pass, Role};
use catga_runtime::{Node, PassRecord, PassRecords};
use catga_vocabulary::{Fault, Timestamp};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::Problem;

/// The header with the secret. `Authorization` stays free for a proxy.
pub(crate) const PASS_HEADER: &str = "Catga-Pass";

const SECRET_BYTES: usize = 32;

/// The longest life of a pass in the memory of a node. Other nodes cannot revoke it.
const LOCAL_LIFETIME_MAX: Duration = Duration::from_hours(1);

/// Why a pass is not admitted.
#[derive(Debug)]
pub(crate) enum PassError {
    Expired,
    Revoked,
    Unknown,
    Unreadable(Fault),
}

/// The passes that one server admits.
pub(crate) struct Passes {
    records: PassRecords,
    local: Mutex<Vec<PassRecord>>,
}

impl Passes {
    pub(crate) fn new(node: &Node) -> Self {
        Self { records: PassRecords(node.clone()), local: Mutex::default() }
    }

    /// Creates a pass, and returns it with its secret.
    pub(crate) async fn create(
        &self,
        name: &str,
        role: Role,
        lifetime: Duration,
    ) -> Result<(String, Pass), Fault> {
        let (secret, record) = self.generate(name, role, lifetime)?;
        let Err(fault) = self.records.add(&record).await else {
            return Ok((secret, pass_of(&record, role, false)));
        };
        tracing::warn!(%fault, "cannot record a pass: it works only at this node, for at most an hour");
        // A new secret, since the first one may still be recorded.
        let (secret, record) = self.generate(name, role, lifetime.min(LOCAL_LIFETIME_MAX))?;
        let pass = pass_of(&record, role, true);
        let mut local = self.local.lock();
        local.sort_by_key(|other| std::cmp::Reverse(other.rank(record.incarnation)));
        local.truncate(PassRecord::COUNT_MAX - 1);
        local.push(record);
        Ok((secret, pass))
    }

    fn generate(
        &self,
        name: &str,
        role: Role,
        lifetime: Duration,
    ) -> Result<(String, PassRecord), Fault> {
        let mut random = [0; SECRET_BYTES];
        getrandom::fill(&mut random)
            .map_err(|error| Fault::internal(format!("cannot create a pass: {error}")))?;
        let secret = hex::encode(random);
        let record = PassRecord {
            hash: Sha256::digest(&secret).to_vec(),
            role: role.to_string(),
            name: name.to_owned(),
            incarnation: self.records.0.position().incarnation,
            expires_ms: self.now_ms().saturating_add(lifetime.as_secs() * 1000),
            is_revoked: false,
        };
        Ok((secret, record))
    }

    /// Checks the pass of a request; none if it has no pass.
    pub(crate) async fn check(&self, headers: &HeaderMap) -> Option<Result<Pass, PassError>> {
        let secret = headers.get(PASS_HEADER)?.as_bytes();
        Some(Box::pin(self.check_secret(secret)).await)
    }

    async fn check_secret(&self, secret: &[u8]) -> Result<Pass, PassError> {
        if secret.len() != 2 * SECRET_BYTES {
            return Err(PassError::Unknown);
        }
        // Hashes are compared, so timing reveals nothing: a client cannot choose a hash.
        let hash = Sha256::digest(secret).to_vec();
        let local = self.local.lock().iter().find(|record| record.hash == hash).cloned();
        if let Some(record) = local {
            return self.valid(&record, true);
        }
        let record = self.records.find(&hash).await.map_err(PassError::Unreadable)?;
        self.valid(&record.ok_or(PassError::Unknown)?, false)
    }

    fn valid(&self, record: &PassRecord, is_local: bool) -> Result<Pass, PassError> {
        if record.is_revoked {
            return Err(PassError::Revoked);
        }
        if record.expires_ms <= self.now_ms() {
            return Err(PassError::Expired);
        }
        // A later release may have further roles.
        let role = record.role.parse().map_err(|_| PassError::Unknown)?;
        Ok(pass_of(record, role, is_local))
    }

    /// Lists the passes that work at this node, by their expiry.
    pub(crate) async fn list(&self) -> Result<Vec<Pass>, Fault> {
        let recorded = self.records.list().await?;
        let mut passes: Vec<_> =
            recorded.iter().flat_map(|record| self.valid(record, false)).collect();
        passes.extend(self.local.lock().iter().flat_map(|record| self.valid(record, true)));
        passes.sort_by_key(|pass| pass.expires_at);
        Ok(passes)
    }

    pub(crate) async fn revoke(&self, id: &str) -> Result<(), Fault> {
        let has_id = |record: &&mut PassRecord| PassRecord::id_of(&record.hash) == id;
        if let Some(record) = self.local.lock().iter_mut().find(has_id) {
            record.is_revoked = true;
            return Ok(());
        }
        self.records.revoke(id).await
    }

    fn now_ms(&self) -> u64 {
        self.records.0.host().wall_ms()
    }
}

fn pass_of(record: &PassRecord, role: Role, is_local: bool) -> Pass {
    let id = PassRecord::id_of(&record.hash);
    let expires_at = Timestamp::from_millis(record.expires_ms);
    Pass { id, name: record.name.clone(), role, expires_at, is_local }
}

impl PassError {
    pub(crate) fn problem(self, trace: u128) -> Problem {
        let (code, why) = match self {
            Self::Expired => ("pass-expired", "the pass has expired"),
            Self::Revoked => ("pass-revoked", "an operator has revoked the pass"),
            Self::Unknown => ("pass-unknown", "this node does not know the pass"),
            Self::Unreadable(fault) => return Problem::fault_for_caller(&fault, true, trace),
        };
        let detail =
            format!("{why}; `{} dashboard` creates a new one", crate::base::program::program());
        Problem::new(StatusCode::UNAUTHORIZED, code, &detail, trace)
    }
}
