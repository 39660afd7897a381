//! Keeps two journals from serving under one application name. Each journal knows only its own idempotency keys, so a
//! retry that reached the other journal would run a second time.
//!
//! A node sends a *claim*, a message that identifies its journal, to all nodes that serve under the name: once before
//! it starts serving, and then every few seconds. If two journals serve, the one that has served for longer keeps the
//! name.
//!
//! | state      | what happens                                                    | next state |
//! |------------|-----------------------------------------------------------------|------------|
//! | waiting    | no node answers the claim, or a node of the same journal does   | serving    |
//! | waiting    | the transport is down, or another journal in memory answers     | waiting    |
//! | waiting    | another durable journal answers                                 | locked out |
//! | serving    | no node answers the claim, or the transport is down             | serving    |
//! | serving    | another journal in memory answers                               | waiting    |
//! | serving    | another durable journal answers                                 | locked out |
//! | locked out | the other journal answers again, or the transport is down       | locked out |
//! | locked out | a node of the same journal answers, or [`KEPT_FOR`] has elapsed | serving    |

use std::time::Duration;

use bytes::Bytes;
use catga_calls::CallTransport;
use catga_host::Host;
use catga_journal::{Journal, Survives};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::Notify;

/// How long this node stays locked out after another durable journal last answered its claim. The delay lets the other
/// journal's nodes restart without losing the name.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The reason that a node reports while another journal has the name.
const TAKEN: &str = "another journal serves under this name, so a key could count twice; give all nodes of the \
                     application one journal, or give this installation another name or account";

/// The claim of this node on one transport.
pub(super) struct NameClaim {
    own: Mutex<Claim>,
    /// Until this time on the host's clock, the name counts as taken by another durable journal.
    taken_until: Mutex<Duration>,
    /// Notified when a claim arrives from another journal that has served for longer. This node then checks at once.
    pub(super) challenged: Notify,
}

/// A claim, or the answer to a claim. The fields are a stable format, since nodes of different releases exchange them.
#[derive(Clone, Copy, PartialEq, Message)]
struct Claim {
    /// Identifies the journal of the node.
    #[prost(fixed64, tag = "1")]
    incarnation: u64,
    /// The wall time at which the node began to serve; `None` while the node does not serve.
    #[prost(uint64, optional, tag = "2")]
    since_ms: Option<u64>,
    /// False for a journal in memory.
    #[prost(bool, tag = "3")]
    is_durable: bool,
}

impl NameClaim {
    pub(super) fn new(journal: &dyn Journal) -> Self {
        let is_durable = journal.guarantees().survives > Survives::Nothing;
        let own = Claim { incarnation: journal.incarnation(), since_ms: None, is_durable };
        Self { own: Mutex::new(own), taken_until: Mutex::default(), challenged: Notify::new() }
    }

    /// Sets the wall time at which this node began to serve; `None` means that it is not serving.
    pub(super) fn set_serving(&self, since_ms: Option<u64>) {
        self.own.lock().since_ms = since_ms;
    }

    /// Sends the claim of this node, and fails if this node must not serve now.
    pub(super) async fn check(
        &self,
        transport: &dyn CallTransport,
        host: &dyn Host,
    ) -> Result<(), String> {
        let own = *self.own.lock();
        let answer = transport.claim_name(own.encode_to_vec().into()).await;

        let mut taken_until = self.taken_until.lock();
        // Extend a lockout while the transport is down. The other journal cannot answer then, and must not lose the
        // name for that reason.
        if answer.is_err() && host.now() < *taken_until {
            *taken_until = host.now() + KEPT_FOR;
        }
        // An outage of the transport does not stop a node that already serves.
        let answer = if own.since_ms.is_some() { answer.unwrap_or_default() } else { answer? };

        match answer.and_then(|encoded| Claim::decode(encoded).ok()) {
            Some(other) if other.incarnation == own.incarnation => *taken_until = Duration::ZERO,
            Some(other) if other.is_durable => *taken_until = host.now() + KEPT_FOR,
            // A journal in memory does not survive a restart, so it keeps the name only while it answers.
            Some(_) => return Err(TAKEN.to_owned()),
            None => {}
        }
        if host.now() < *taken_until { Err(TAKEN.to_owned()) } else { Ok(()) }
    }

    /// The answer of this node to the `claim` of another node. Only a node that serves gives answers.
    pub(super) fn answer(&self, claim: &[u8]) -> Option<Bytes> {
        let own = *self.own.lock();
        let other = Claim::decode(claim).ok()?;
        // The lower rank keeps the name. The incarnation breaks a tie.
        let own_rank = (own.since_ms?, own.incarnation);

        match other.since_ms {
            // Both nodes serve the same journal.
            Some(_) if other.incarnation == own.incarnation => None,
            // The other journal has served for longer, so this node must stop.
            Some(since_ms) if (since_ms, other.incarnation) < own_rank => {
                self.challenged.notify_one();
                None
            }
            // Either the other node serves a journal that began serving later, and this answer makes it stop. Or it is
            // not serving yet, and learns which journal has the name without having to wait for a timeout.
            _ => Some(own.encode_to_vec().into()),
        }
    }
}
