use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Host, timeout};
use catga_journal::PeerError;
use catga_vocabulary::NodeName;
use futures_util::future::{join_all, maybe_done};

use super::messages::{self, Introduction};
use super::participant::Bootstrap;
use super::{BootstrapError, FirstMember, InitialMembership};
use crate::{FoundingGate, LinkState, Peer, Peers, Recipient, Topic};

/// How long another member may take to answer: it may have to sync a file first.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// How soon missing members are asked again.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// How often the missing members are logged.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// How long a member may reject this node: its former process may still hold the port for a moment.
const REJECTED_MAX: Duration = Duration::from_secs(3);

/// Takes part in the bootstrap until this node has the initial membership. The node that initializes the cluster also
/// waits until all others have it. A node whose `own` address is not among the members waits for them to bootstrap.
/// Waits up to `wait_max` for missing members, but not at all if this node `has_log`: all members stored the initial
/// membership before the log began. The wait for the `gate` has no limit.
///
/// # Errors
/// See [`BootstrapError`].
///
/// # Cancel safety
/// An adopted initial membership stays; called again, it resumes from there.
pub(crate) async fn agree_on_membership(
    host: &dyn Host,
    peers: &dyn Peers,
    bootstrap: &Arc<Bootstrap>,
    own: &str,
    has_log: bool,
    wait_max: Duration,
    gate: Option<&dyn FoundingGate>,
) -> Result<InitialMembership, BootstrapError> {
    let mut progress = Progress::since(host.now());
    let mut adopted = bootstrap.adopted.subscribe();
    // The question to the gate, which lasts over the rounds in which all members are new.
    let mut permission = None;
    loop {
        adopted.mark_unchanged();
        let mut missing = Vec::new();
        let answers = match bootstrap.initial() {
            Some(initial) => Answers::Bootstrapped(initial),
            None => ask_members(peers, bootstrap, own, &mut missing).await?,
        };
        let initial = match answers {
            Answers::Bootstrapped(initial) => Some(initial),
            Answers::Incomplete => {
                permission = None;
                None
            }
            Answers::AllNew(members) => {
                if let Some(gate) = gate {
                    let asked = permission.get_or_insert_with(|| maybe_done(gate.permission()));
                    if timeout(host, RETRY_AFTER, asked).await.is_err() {
                        progress = Progress::since(host.now());
                        continue;
                    }
                }
                found_if_first(host, bootstrap, members, &mut missing).await?
            }
        };
        if let Some(initial) = initial {
            if has_log || !initial.is_initialized_by(&bootstrap.me) {
                return Ok(initial);
            }
            missing = replicate(peers, &initial).await;
            if missing.is_empty() {
                return Ok(initial);
            }
        }
        progress.check(host.now(), wait_max, missing)?;
        // Another member may send an initial membership meanwhile.
        let _ = timeout(host, RETRY_AFTER, adopted.changed()).await;
    }
}

/// What one round of introductions has shown.
enum Answers {
    /// The cluster exists, and this node has adopted its initial membership.
    Bootstrapped(InitialMembership),
    /// A member is missing, or this node is no member.
    Incomplete,
    /// All members have answered, and none belongs to a cluster.
    AllNew(BTreeMap<NodeName, FirstMember>),
}

/// Asks all other members. Adds those without an answer to `missing`.
async fn ask_members(
    peers: &dyn Peers,
    bootstrap: &Arc<Bootstrap>,
    own: &str,
    missing: &mut Vec<MissingMember>,
) -> Result<Answers, BootstrapError> {
    let introduction = bootstrap.introduction().encode();
    let others = bootstrap.members.iter().filter(|member| *member != own);
    let answers = others.map(|address| introduce(peers, address, introduction.clone()));
    let is_member = bootstrap.members.iter().any(|member| member == own);
    let mut members = BTreeMap::new();
    for answer in join_all(answers).await {
        let (peer, answer, address) = match answer {
            Ok(answer) => answer,
            Err(why) => {
                missing.push(why);
                continue;
            }
        };
        if let Some(initial) = answer.initial {
            bootstrap.adopt(&initial).await?;
            return Ok(Answers::Bootstrapped(initial));
        }
        if !is_member {
            missing.push(MissingMember {
                address,
                why: "it has not been bootstrapped yet".to_owned(),
                rejected: false,
            });
            continue;
        }
        if answer.members != bootstrap.members {
            let theirs = answer.members;
            let ours = bootstrap.members.clone();
            return Err(BootstrapError::MembersDiffer { name: peer.name, theirs, ours });
        }
        add(&mut members, &peer, &address, answer.version)?;
    }
    add(&mut members, &bootstrap.me, own, bootstrap.version)?;
    Ok(if missing.is_empty() { Answers::AllNew(members) } else { Answers::Incomplete })
}

/// Creates and adopts the initial membership if this node has the lowest name among `members`. Otherwise adds the
/// member with that name to `missing`.
async fn found_if_first(
    host: &dyn Host,
    bootstrap: &Arc<Bootstrap>,
    members: BTreeMap<NodeName, FirstMember>,
    missing: &mut Vec<MissingMember>,
) -> Result<Option<InitialMembership>, BootstrapError> {
    if let Some((name, first)) = members.first_key_value()
        && *name != bootstrap.me.name
    {
        missing.push(MissingMember {
            address: first.address.clone(),
            why: "it has not founded the cluster yet; its log says why".to_owned(),
            rejected: false,
        });
        return Ok(None);
    }
    let cluster = bootstrap.cluster.clone();
    let incarnation = host.random();
    let initial = InitialMembership { cluster, incarnation, members };
    bootstrap.adopt(&initial).await?;
    Ok(Some(initial))
}

fn add(
    members: &mut BTreeMap<NodeName, FirstMember>,
    peer: &Peer,
    address: &str,
    version: u32,
) -> Result<(), BootstrapError> {
    let id = peer.id;
    let store = peer.store;
    let address = address.to_owned();
    let member = FirstMember { id, store, address, version };
    match members.insert(peer.name.clone(), member) {
        None => Ok(()),
        Some(_) => Err(BootstrapError::DuplicateName { name: peer.name.clone() }),
    }
}

/// Sends the introduction to the member at `address`; returns that member's introduction.
async fn introduce(
    peers: &dyn Peers,
    address: &str,
    introduction: Bytes,
) -> Result<(Peer, Introduction, String), MissingMember> {
    let missing = |why: String| MissingMember { address: address.to_owned(), why, rejected: false };
    let at = address.into();
    let peer = match peers.link(&at).borrow().clone() {
        LinkState::Up(peer) => peer,
        LinkState::Rejected(why) => {
            return Err(MissingMember { address: address.to_owned(), why, rejected: true });
        }
        _ => return Err(missing("it cannot be reached".to_owned())),
    };
    let to = Recipient { address: at, id: Some(peer.id) };
    let answer = peers.call(&to, Topic::Membership, vec![introduction], ANSWER_TIMEOUT).await;
    let answer = answer.map_err(|error| missing(error.to_string()))?;
    match Introduction::read(answer) {
        Ok(introduction) => Ok((peer, introduction, address.to_owned())),
        Err(error) => Err(missing(format!("its introduction is invalid: {error}"))),
    }
}

/// Sends the initial membership to all other members; returns the members that have not stored it.
async fn replicate(peers: &dyn Peers, initial: &InitialMembership) -> Vec<MissingMember> {
    let message = messages::adopt(initial);
    let others = initial.members.values().skip(1).map(|member| {
        let to = Recipient { address: member.address.as_str().into(), id: Some(member.id) };
        let call = peers.call(&to, Topic::Membership, vec![message.clone()], ANSWER_TIMEOUT);
        async move {
            let answer = call.await.and_then(|answer| {
                messages::read_adopted(answer)
                    .map_err(|error| PeerError::Unknown(error.to_string()))
            });
            let missing = |error: PeerError| MissingMember {
                address: member.address.clone(),
                why: format!("it has not stored the initial membership: {error}"),
                rejected: false,
            };
            answer.err().map(missing)
        }
    });
    join_all(others).await.into_iter().flatten().collect()
}

/// A member that did not take part yet.
struct MissingMember {
    address: String,
    why: String,
    /// The member is up, but the handshake was rejected.
    rejected: bool,
}

/// How long this node has waited for the missing members.
struct Progress {
    started: Duration,
    logged: Duration,
    /// When each member began to reject this node.
    rejected: BTreeMap<String, Duration>,
}

impl Progress {
    fn since(now: Duration) -> Self {
        Self { started: now, logged: now, rejected: BTreeMap::new() }
    }

    /// Logs the missing members from time to time; fails once this node has waited long enough.
    fn check(
        &mut self,
        now: Duration,
        wait_max: Duration,
        missing: Vec<MissingMember>,
    ) -> Result<(), BootstrapError> {
        self.rejected.retain(|address, _| {
            missing.iter().any(|missing| missing.rejected && missing.address == *address)
        });
        for rejected in missing.iter().filter(|missing| missing.rejected) {
            let since = *self.rejected.entry(rejected.address.clone()).or_insert(now);
            if now - since >= REJECTED_MAX {
                let address = rejected.address.clone();
                let why = rejected.why.clone();
                return Err(BootstrapError::Rejected { address, why });
            }
        }
        let text = |missing: MissingMember| format!("{}: {}", missing.address, missing.why);
        if now - self.started >= wait_max {
            let waited = wait_max;
            let missing = missing.into_iter().map(text).collect();
            return Err(BootstrapError::MembersMissing { waited, missing });
        }
        if now - self.logged >= LOG_INTERVAL {
            self.logged = now;
            let missing: Vec<_> = missing.into_iter().map(text).collect();
            tracing::warn!(?missing, "the cluster is not bootstrapped yet: waiting for members");
        }
        Ok(())
    }
}
