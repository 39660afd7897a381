//! The other nodes of the application: requests, members, and the transfer of the leadership.

mod ahead;
pub(crate) mod calls;
pub(crate) mod heartbeats;
pub(crate) mod members;
pub(crate) mod server;
pub(crate) mod split;
pub(crate) mod strangers;
mod transfer;
pub(crate) mod wire;

#[cfg(test)]
mod fuzz;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::{FillLevel, MemberState, MemberStatus, MembershipError, PeerError};
use catga_vocabulary::NodeName;

use self::members::{Member, PROCESSES_MAX};
use self::split::MESSAGES_MAX;
use self::wire::Topic;
use crate::shared::TapeShared;
use crate::{Address, CallError, faults};

/// How often a transfer of the leadership is attempted.
const TRANSFER_ATTEMPTS: usize = 3;

/// A handle to the other nodes of the application. Peers are discovered at run time: they join and leave without a log
/// entry.
#[derive(Clone, Debug)]
pub struct Peers(Arc<TapeShared>);

/// Answers the requests that other nodes send with [`Peers::call`].
pub trait RequestHandler: Send + Sync + 'static {
    /// Returns the response to a `request` of the node `from`. Never panics on malformed bytes.
    fn handle(&self, from: &NodeName, request: Bytes) -> BoxFuture<'static, Bytes>;
}

impl Peers {
    pub(crate) fn new(shared: Arc<TapeShared>) -> Self {
        Self(shared)
    }

    /// Sends `request` to the node `to`, and waits `within` for the response. Each may be 1 MiB
    /// larger than the largest entry. The request reaches the handler at most once.
    ///
    /// # Errors
    /// [`PeerError::NotSent`] proves that no handler has seen the request, and none will.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may still be handled.
    pub fn call(
        &self,
        to: &NodeName,
        request: Bytes,
        within: Duration,
    ) -> BoxFuture<'static, Result<Bytes, PeerError>> {
        let shared = Arc::clone(&self.0);
        let name = to.clone();
        let to = self.resolve(to);
        Box::pin(async move {
            let gone = || PeerError::NotSent(format!("no process of {name} is running"));
            let to = to.ok_or_else(gone)?;
            let response = calls::call(&shared, &to, Topic::Application, request, within).await;
            response.map_err(|error| match error {
                CallError::Gone => gone(),
                CallError::NotSent(why) => PeerError::NotSent(why),
                CallError::SameName => PeerError::NotSent(CallError::SameName.to_string()),
                CallError::Unknown(why) => PeerError::Unknown(why),
            })
        })
    }

    /// The process of the node `name`. A leader is known from its claim before it has answered.
    fn resolve(&self, name: &NodeName) -> Option<Address> {
        let view = self.0.view();
        let leader = view
            .cursor
            .leader
            .as_ref()
            .filter(|leader| leader.name == *name && !view.is_leader_gone);
        let leader = leader.cloned();
        drop(view);
        leader.or_else(|| self.0.members.lock().resolve(name).cloned())
    }

    /// Sets the handler for the requests of other nodes. Earlier ones end in [`PeerError::NotSent`].
    pub fn serve(&self, handler: Arc<dyn RequestHandler>) {
        *self.0.handler.lock() = Some(handler);
    }

    /// Replaces what the other nodes see as this node's [`Member::announcement`].
    pub fn announce(&self, announcement: Bytes) {
        self.0.members.lock().announce(announcement);
        self.0.wake_heartbeats.notify_one();
    }

    /// The nodes of the application, this one included, sorted by name. A node that has shut down is
    /// not listed. One that does not answer is listed for a week.
    pub fn members(&self) -> Vec<Member> {
        let shared = &*self.0;
        let cursor = shared.view().cursor.clone();
        let members = shared.members.lock();
        let mut list = members.list(shared.name(), cursor.leader.as_ref(), shared.host.now());
        let own = MemberStatus::new(
            shared.name().clone(),
            MemberState::Available,
            shared.leads_at(&cursor),
        );
        list.push(Member {
            status: own.with_engine_version(shared.options.replica.engine_version_max),
            announcement: members.announcement.0.clone(),
        });
        list.sort_by(|a, b| a.status.name.cmp(&b.status.name));
        list
    }

    /// Removes an unreachable member from the lists of all reachable nodes. It is a member again
    /// when it starts.
    ///
    /// # Errors
    /// When there is no such member, or it answers.
    pub fn forget(&self, name: &NodeName) -> BoxFuture<'static, Result<(), MembershipError>> {
        let peers = self.clone();
        let name = name.clone();
        Box::pin(async move {
            let shared = &*peers.0;
            heartbeats::survey(shared).await;
            if peers.member(&name)?.state != MemberState::Unreachable {
                return Err(MembershipError::Refused(format!("{name} is running: stop it first")));
            }
            shared.members.lock().forget(&name, shared.host.now());
            calls::tell_all(shared, Topic::Forget, name.to_string().into()).await;
            Ok(())
        })
    }

    /// Prepares a shutdown: this node stops claiming the leadership, and transfers it if it is the leader. Resolves
    /// once another node leads, or none can.
    pub fn hand_over(&self) -> BoxFuture<'static, ()> {
        let shared = Arc::clone(&self.0);
        shared.view().is_retired = true;
        Box::pin(async move {
            let candidates = shared.members.lock().candidates(shared.host.now());
            for to in candidates.iter().take(TRANSFER_ATTEMPTS) {
                if !shared.leads_at(&shared.view().cursor) {
                    return;
                }
                if let Err(why) = transfer::pass_to(&shared, &to.name).await {
                    tracing::warn!(node = %shared.name(), why, "cannot transfer the leadership");
                }
            }
        })
    }

    /// Makes the member `to` the leader. Any node can be asked.
    ///
    /// # Errors
    /// When there is no such member, it is unreachable, or it has not taken over in time.
    pub fn transfer_leadership(
        &self,
        to: &NodeName,
    ) -> BoxFuture<'static, Result<(), MembershipError>> {
        let peers = self.clone();
        let to = to.clone();
        Box::pin(async move {
            if peers.member(&to)?.state == MemberState::Unreachable {
                return Err(MembershipError::Refused(format!("{to} is unreachable")));
            }
            let mut attempt = Ok(());
            for _ in 0..TRANSFER_ATTEMPTS {
                attempt = peers.request_transfer(&to).await;
                if attempt.is_ok() {
                    break;
                }
                peers.0.host.sleep(peers.0.options.timing.election_timeout).await;
            }
            attempt.map_err(|why| MembershipError::Unfinished(faults::unavailable(why)))
        })
    }

    async fn request_transfer(&self, to: &NodeName) -> Result<(), String> {
        let shared = &*self.0;
        let (cursor, is_gone) = {
            let view = shared.view();
            (view.cursor.clone(), view.is_leader_gone)
        };
        let within = shared.options.timing.answer_timeout;
        let leader = if is_gone { None } else { cursor.leader.as_ref() };
        match leader {
            None => return Err("no leader is known".to_owned()),
            Some(leader) if leader.name == *to => {}
            Some(_) if shared.leads_at(&cursor) => transfer::pass_to(shared, to).await?,
            Some(leader) => {
                let body = Bytes::from(to.to_string());
                let passed = calls::call(shared, leader, Topic::Transfer, body, within).await;
                passed.map_err(|error| format!("the leader {} failed: {error}", leader.name))?;
            }
        }
        let known = shared.state_where(|state| state.leadership.leader.as_ref() == Some(to));
        let known = catga_host::timeout(&*shared.host, within, known).await;
        known.map(drop).map_err(|_| format!("this node has not read the claim of {to}"))
    }

    fn member(&self, name: &NodeName) -> Result<MemberStatus, MembershipError> {
        let members: Vec<_> = self.members().into_iter().map(|member| member.status).collect();
        members.iter().find(|member| member.name == *name).cloned().ok_or_else(|| {
            let members = members.iter().map(|member| member.name.to_string()).collect();
            MembershipError::NoSuchMember { name: name.clone(), members }
        })
    }

    /// The fill levels of the bounded tables.
    pub fn held(&self) -> Vec<FillLevel> {
        let processes = self.0.members.lock().len();
        let messages = self.0.split.lock().len();
        vec![
            FillLevel::new("peer processes", processes, PROCESSES_MAX),
            FillLevel::new("split messages", messages, MESSAGES_MAX),
        ]
    }
}
