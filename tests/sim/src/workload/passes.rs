//! Passes of the dashboard. One node records a pass, another one may revoke it, and then all must know.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use catga_runtime::{PassRecord, PassRecords};

use super::coverage::Case;
use super::world::World;
use crate::cluster::Endpoints;
use crate::{Invariant, Violation};

/// A pass that a node has acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct IssuedPass {
    hash: Vec<u8>,
    is_revoked: bool,
}

impl IssuedPass {
    /// Records a pass, and revokes it after `lifetime`.
    pub(crate) async fn issue(nodes: Endpoints<'_>, lifetime: Option<Duration>) -> Self {
        // Like the server, each attempt has another secret.
        let add = |node: Node, _| {
            let pass = PassRecord {
                hash: nodes.host.random().to_be_bytes().to_vec(),
                incarnation: node.position().incarnation,
                ..PassRecord::default()
            };
            async move { PassRecords(node).add(&pass).await.ok().map(|()| pass.hash) }
        };
        let hash = nodes.retry(add).await;
        if let Some(lifetime) = lifetime {
            nodes.host.sleep(lifetime).await;
            let revoke = |node, _| {
                let id = PassRecord::id_of(&hash);
                async move { PassRecords(node).revoke(&id).await.ok() }
            };
            nodes.retry(revoke).await;
        }
        Self { hash, is_revoked: lifetime.is_some() }
    }
}

/// Checks that `node` has the `issued` passes as they were acknowledged, and none of them after a restore.
pub(crate) async fn check_passes(
    node: Node,
    world: Arc<World>,
    issued: Vec<IssuedPass>,
    is_restored: bool,
) -> Result<Result<(), Violation>, Fault> {
    let records = PassRecords(node);
    // It waits until the node has caught up.
    let listed = records.list().await?;
    for pass in issued {
        let found = records.find(&pass.hash).await?;
        let is_listed = listed.iter().any(|it| it.hash == pass.hash);
        let expected = (!is_restored).then_some(pass.is_revoked);
        if found.as_ref().map(|it| it.is_revoked) != expected || is_listed == is_restored {
            let what = format!("{pass:?} is {found:?}, and listed: {is_listed}");
            return Ok(Err(Invariant::Durability.broken(what)));
        }
        world.count(if pass.is_revoked { Case::RevokedPass } else { Case::ValidPass }, 1);
    }
    Ok(Ok(()))
}
