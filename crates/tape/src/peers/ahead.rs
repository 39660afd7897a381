//! Notices peers that have read records which the store of this node lacks, as when it runs on a copy of their store.

use std::time::Duration;

use catga_host::timeout;

use crate::shared::TapeShared;

/// Logs the cause once it has lasted from one check to the next, since the node only waits then. Never returns.
pub(crate) async fn watch(shared: &TapeShared) {
    let host = &*shared.host;
    let interval = shared.options.timing.check_interval;
    let mut has_warned = false;
    loop {
        let highest = shared.members.lock().highest_place(host.now());
        host.sleep(interval).await;
        let is_ahead = is_beyond_store(shared, highest, interval).await;
        if is_ahead && !has_warned {
            let node = shared.name();
            let store = &shared.store;
            tracing::warn!(
                %node,
                "a peer has read records that {store} lacks, so this node waits. If that is a copy, as for staging, \
                 stop this node, and give the copy its own NATS. Otherwise check the address of the server. If it \
                 has lost data, keep the peers running: they write the records back, or say what to do"
            );
        }
        has_warned = is_ahead;
    }
}

async fn is_beyond_store(shared: &TapeShared, place: u64, within: Duration) -> bool {
    if place <= shared.view().highest_place {
        return false;
    }
    let ends = timeout(&*shared.host, within, shared.tape().ends()).await;
    matches!(ends, Ok(Ok(ends)) if ends.last < place)
}
