//! Keeps two journals from serving under one name, since each would run a key that only the other knows.
//!
//! A node sends its claim to all nodes that serve the name: before it serves, and then at each check. The journal that
//! has served for longer keeps the name.

use std::time::Duration;

use bytes::Bytes;
use catga_calls::CallTransport;
use catga_host::Host;
use catga_journal::{Journal, Survives};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

/// How long a durable journal keeps the name after its last answer, so that it does not lose it by a restart.
const KEPT_FOR: Duration = Duration::from_secs(60);

const TAKEN: &str = "another journal serves under this name, so a key could count twice; give all nodes of the \
                     application one journal, or give this installation another name or account";

/// The claim of this node on one transport.
pub(super) struct NameClaim {
    own: Mutex<Claim>,
    /// Until when another journal has the name.
    taken_until: Mutex<Duration>,
    /// Notified by a claim that precedes this one.
    pub(super) challenged: Notify,
}

/// It is a format: nodes of different releases exchange it.
#[derive(Clone, Copy, PartialEq, Message)]
struct Claim {
    #[prost(fixed64, tag = "1")]
    incarnation: u64,
    /// The wall time since which the node serves; none while it does not.
    #[prost(uint64, optional, tag = "2")]
    since_ms: Option<u64>,
    #[prost(bool, tag = "3")]
    is_durable: bool,
}

impl NameClaim {
    pub(crate) fn new(journal: &dyn Journal) -> Self {
        let is_durable = journal.guarantees().survives > Survives::Nothing;
        let own = Claim { incarnation: journal.incarnation(), since_ms: None, is_durable };
        Self { own: Mutex::new(own), taken_until: Mutex::default(), challenged: Notify::new() }
    }

    pub(super) fn set_serving(&self, since_ms: Option<u64>) {
        self.own.lock().since_ms = since_ms;
    }

    /// Fails if this node must not serve now.
    pub(crate) async fn check(
        &self,
        transport: &dyn CallTransport,
        host: &dyn Host,
    ) -> Result<(), String> {
        let own = *self.own.lock();
        let answer = transport.claim_name(own.encode_to_vec().into()).await;
        let mut taken_until = self.taken_until.lock();
        // While the transport is down, the name stays with the journal that has it.
        if answer.is_err() && host.now() < *taken_until {
            *taken_until = host.now() + KEPT_FOR;
        }
        let answer = if own.since_ms.is_some() { answer.unwrap_or_default() } else { answer? };
        match answer.and_then(|it| Claim::decode(it).ok()) {
            Some(other) if other.incarnation == own.incarnation => *taken_until = Duration::ZERO,
            Some(other) if other.is_durable => *taken_until = host.now() + KEPT_FOR,
            Some(_) => return Err(TAKEN.to_owned()),
            None => {}
        }
        if host.now() < *taken_until { Err(TAKEN.to_owned()) } else { Ok(()) }
    }

    /// Answers each node that does not serve yet, so that it need not wait, and each one that must stop.
    pub(crate) fn answer(&self, claim: &[u8]) -> Option<Bytes> {
        let (own, other) = (*self.own.lock(), Claim::decode(claim).ok()?);
        let rank = (own.since_ms?, own.incarnation);
        match other.since_ms {
            Some(_) if other.incarnation == own.incarnation => None,
            Some(since_ms) if (since_ms, other.incarnation) < rank => {
                self.challenged.notify_one();
                None
            }
            _ => Some(own.encode_to_vec().into()),
        }
    }
}
