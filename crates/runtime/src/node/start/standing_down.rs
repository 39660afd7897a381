//! Keeps a starting node from leading while it waits for its views. Such a node runs no command, so as the leader it
//! would block the commands of all other nodes too.

use std::pin::pin;
use std::time::Duration;

use catga_host::Host;
use catga_journal::{MemberState, MembershipChange};
use catga_vocabulary::NodeName;
use futures_util::future::{Either, select};

use crate::base::peers::PeerCalls;

/// The time between two checks of the leadership. It is longer than a healthy database takes to open a table, so a
/// normal start transfers nothing.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Awaits `opening`, and meanwhile transfers the leadership whenever this node, `name`, is the leader.
pub(super) async fn without_leading<T>(
    opening: impl Future<Output = T>,
    host: &dyn Host,
    name: &NodeName,
    peers: Option<&dyn PeerCalls>,
) -> T {
    let Some(peers) = peers else { return opening.await };
    let standing_down = async {
        loop {
            host.sleep(CHECK_INTERVAL).await;
            if let Some(to) = successor(peers, name) {
                let error = peers.change(MembershipChange::Lead(to.clone())).await.err();
                tracing::warn!(%to, ?error, "passing the leadership on, since the views are not open");
            }
        }
    };
    match select(pin!(opening), pin!(standing_down)).await {
        Either::Left((opened, _)) | Either::Right((opened, _)) => opened,
    }
}

/// The voter that should lead in place of the node `own`; `None` unless `own` leads.
///
/// The successor is the next available voter by name, and after the last name comes the first. So the leadership goes
/// round the cluster, and does not bounce between two nodes that both wait for their views.
fn successor(peers: &dyn PeerCalls, own: &NodeName) -> Option<NodeName> {
    let members = peers.members();
    let leads = members.iter().any(|member| member.name == *own && member.is_leader);
    if !leads {
        return None;
    }

    let others = members.into_iter().filter(|member| member.name != *own);
    let voters = others.filter(|member| member.has_vote && member.state == MemberState::Available);
    // `false` sorts first, so the names after `own` precede the names before it.
    voters.map(|voter| voter.name).min_by_key(|name| (name < own, name.clone()))
}
