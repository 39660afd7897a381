//! A node that waits for its views at its start runs no command. As the leader it would stop all other nodes too.

use std::pin::pin;
use std::time::Duration;

use catga_core::NodeName;
use catga_host::Host;
use catga_journal::{MemberState, MembershipChange};
use futures_util::future::{Either, select};

use crate::base::peers::PeerCalls;

const LOG_TARGET: &str = "catga_runtime::node::builder::standing_down";

/// Longer than a healthy database takes to open a table.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);

/// Awaits `opening`, and meanwhile passes the leadership on whenever the node `name` has it.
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
                tracing::warn!(target: LOG_TARGET, %to, ?error, "passing the leadership on, since the views are not open");
            }
        }
    };
    match select(pin!(opening), pin!(standing_down)).await {
        Either::Left((opened, _)) | Either::Right((opened, _)) => opened,
    }
}

/// The next voter by name, if `own` leads. In that order, the leadership gets past several nodes that wait.
fn successor(peers: &dyn PeerCalls, own: &NodeName) -> Option<NodeName> {
    let members = peers.members();
    members.iter().find(|it| it.name == *own && it.is_leader)?;
    let others = members.into_iter().filter(|it| it.name != *own);
    let voters = others.filter(|it| it.has_vote && it.state == MemberState::Available);
    voters.map(|it| it.name).min_by_key(|name| (name < own, name.clone()))
}
