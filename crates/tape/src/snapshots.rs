//! Snapshots between peers, for a node whose state is below the first place of the tape.
//!
//! Both peers must have a data directory, or neither. A snapshot skips the check of the node's applied point. So if the
//! store may lose records in a failover, a node with applied entries on its disk stops instead.

mod receiver;
mod sender;
pub(crate) mod transfers;

use catga_journal::LogSnapshot;
use catga_vocabulary::Fault;
use tokio::sync::oneshot;

use crate::format::bookmark::Bookmark;
use crate::messages::ApplyMessage;
use crate::shared::TapeShared;

pub(crate) use self::receiver::install;
pub(crate) use self::sender::{close, offer, read};

/// Makes a snapshot of the applied state. With a data directory it is a durable checkpoint.
pub(crate) async fn make(shared: &TapeShared) -> Result<(LogSnapshot, Bookmark), Fault> {
    let (reply, frozen) = oneshot::channel();
    // An apply thread that has ended drops the reply.
    let _ = shared.work.send(ApplyMessage::Snapshot(reply));
    let (snapshot, bookmark) = frozen.await.map_err(|_| shared.stopped())??;
    Ok((snapshot.build().await?, bookmark))
}
