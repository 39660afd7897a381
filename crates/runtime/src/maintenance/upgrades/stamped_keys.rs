//! Lets a journal of an earlier release [stamp its keys](crate::base::key_stamps), once no node of such a release can
//! repeat an attempt with another key.
//!
//! Each node of this release leaves a record with its name. The node that finds one for each other node with a session
//! replaces them all by the mark.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, Offset, StreamName};

use crate::base::key_stamps::MARK;
use crate::command::Commands;
use crate::command::commit::Writes;

/// The key of a node's record is this prefix, followed by its name.
const PREFIX: &str = "catga.journal/stamps-keys/";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Repeats [`try_to_mark`] until the journal has the mark.
pub(crate) async fn keep_trying(commands: Arc<Commands>) {
    loop {
        commands.node.host.sleep(CHECK_INTERVAL).await;
        if try_to_mark(&commands).await.is_ok_and(|is_marked| is_marked) {
            return;
        }
    }
}

/// Records the mark if all nodes make stamps, or else that this one does. True if the journal has the mark.
pub(crate) async fn try_to_mark(commands: &Commands) -> Result<bool, Fault> {
    let node = &commands.node;
    if node.is_stamped(Offset(u64::MAX)).await? {
        return Ok(true);
    }

    let key_of = |name: &str| StreamName::from_stored([PREFIX, name].concat());
    let own = key_of(node.name.as_str());
    let mut writes = Writes::default();
    let mut are_all_ready = true;
    // A node without peers may have sessions under its former names.
    if node.peers.is_some() {
        for name in node.journal.nodes() {
            let key = key_of(&name);
            are_all_ready &= key == own || node.journal.record(&key).await?.is_some();
            writes.delete(key);
        }
    }

    let mark = StreamName::from_stored(MARK);
    if are_all_ready {
        writes.put(mark.clone(), Bytes::new());
    } else if node.journal.record(&own).await?.is_none() {
        writes = Writes::default();
        writes.put(own, Bytes::new());
    } else {
        return Ok(false);
    }
    writes.require(mark, None);
    commands.request_writes(writes).await?;
    Ok(are_all_ready)
}
