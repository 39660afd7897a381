//! The client of an export. It orders the export, asks any node for its state a few times, and may cancel it.

use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;
use futures_util::future::join;

use super::{
    CancelExport, Export, ExportState, Fate, OrderExport, SEND, UploadExport, WriteExport,
};
use crate::client::Endpoint;
use crate::cluster::Endpoints;
use crate::invariants::check_send_state;
use crate::workload::coverage::Case;
use crate::workload::world::World;

const DEADLINE: Duration = Duration::from_secs(1);

/// How often a client asks for the state. The pauses between its questions double.
const LOOKS: u32 = 5;

const FATES: [Fate; 8] = [
    Fate::Replies,
    Fate::Replies,
    Fate::RepliesLater,
    Fate::Rejects,
    Fate::Fails,
    Fate::Fails,
    Fate::Hangs,
    Fate::Expires,
];

impl Export {
    fn draw(number: u64, rng: &mut Rng) -> Self {
        let fate = FATES[rng.usize(..FATES.len())];
        Self {
            number,
            fate,
            has_tx: rng.bool(),
            is_urgent: rng.u8(0..3) == 0,
            has_limit: rng.u8(0..4) == 0,
            // The operator retries some exports that fail. They must then fail again, and not expire.
            has_expiry: fate == Fate::Expires || (fate != Fate::Fails && rng.u8(0..4) == 0),
            is_kept_briefly: rng.bool(),
            is_secret: rng.u8(0..4) == 0,
            delay_ms: if rng.bool() { 0 } else { rng.u64(..200) },
        }
    }

    pub(crate) async fn state(self, node: Node) -> Result<Option<ExportState>, Fault> {
        let name = (SEND, self.number);
        if self.has_tx {
            node.sends().state::<WriteExport>(&name).await
        } else {
            node.sends().state::<UploadExport>(&name).await
        }
    }
}

pub(crate) async fn run(number: u64, nodes: Endpoints<'_>, world: &World, mut rng: Rng) {
    let export = Export::draw(number, &mut rng);
    let order = |node: Node, _| async move {
        node.send(OrderExport { export }).key(number.to_string()).deadline(DEADLINE).await.ok()
    };
    nodes.retry(order).await;

    // The cancellation comes at about the time of the first attempt, so that either may win.
    let cancel_after = (rng.u8(0..4) == 0).then(|| Duration::from_millis(rng.u64(..200)));
    let cancellation = async {
        let Some(wait) = cancel_after else { return };
        world.host.sleep(wait).await;
        let cancel = |node: Node, _| async move {
            node.send(CancelExport { number }).key(number.to_string()).deadline(DEADLINE).await.ok()
        };
        nodes.retry(cancel).await;
    };
    join(cancellation, watch(export, nodes, world)).await;
}

/// Checks each state that a node shows. During the faults, a node may fail to answer.
async fn watch(export: Export, nodes: Endpoints<'_>, world: &World) {
    for look in 0..LOOKS {
        world.host.sleep(world.bank.draw_time(0..60 << look)).await;
        let Some(node) = nodes.any() else { continue };
        let asked_at = world.history.lock().last_offset();
        let Some(Ok(state)) = node.call(|node| export.state(node)).await else { continue };
        world.count(Case::StateDuringFaults, 1);
        if let Err(violation) = check_send_state(world, export.number, state, asked_at) {
            world.oracle.report_violation(violation);
        }
    }
}
