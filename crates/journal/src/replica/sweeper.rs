//! Retries a failed removal of old files. A checkpoint would retry it too, but an idle node writes none.

use std::sync::Arc;
use std::time::Duration;

use super::background::behind;
use super::shared::ReplicaShared;

const PAUSE: Duration = Duration::from_secs(10);

pub(super) async fn run(shared: Arc<ReplicaShared>) {
    let Ok(disk) = shared.disk() else { return };
    while shared.check_running().is_ok() {
        disk.checkpoints.removals.failed.notified().await;
        disk.host.sleep(PAUSE).await;
        let swept = behind(&shared, "sweep", |shared, disk| {
            Box::pin(async move {
                let _guard = disk.lock_while_open(&disk.write_lock).await?;
                disk.checkpoints.remove_others(&shared.durable()?);
                Ok(())
            })
        });
        // It fails only once the replica has stopped.
        let _ = swept.await;
    }
}
