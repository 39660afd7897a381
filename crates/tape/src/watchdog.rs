//! Detects a new incarnation, a tape truncated at either end, and a stalled reader. Also triggers cuts.

use std::sync::Arc;

use crate::format::genesis::PointerValue;
use crate::messages::DriverMessage;
use crate::shared::TapeShared;
use crate::{cuts, faults};

/// Runs until it is aborted. The driver reports a store that cannot be reached.
pub(crate) async fn run(shared: Arc<TapeShared>) {
    let incarnation = shared.genesis().incarnation;
    // The node's place and the end of the tape at the last check.
    let mut before = (0, 0);
    // The driver may have stopped.
    let send = |command| _ = shared.commands.send(command);
    loop {
        shared.host.sleep(shared.options.timing.check_interval).await;
        if let Ok(Some(pointer)) = shared.store.pointer().await
            && let Ok(pointer) = PointerValue::decode(&pointer.value)
            && pointer.genesis.incarnation != incarnation
        {
            return send(DriverMessage::Fail(faults::incarnation_ended(
                &*shared.store,
                incarnation,
            )));
        }
        let place = shared.view().cursor.at.place;
        let Ok(ends) = shared.tape().ends().await else { continue };
        forget_error(&shared);
        let is_applier_idle = shared.applied.get().0 == place;
        if ends.last < place {
            send(DriverMessage::Recheck("the tape has become shorter"));
        } else if before.0 == place && before.1 > place && is_applier_idle {
            send(DriverMessage::Recheck("the tape has records that its reader does not return"));
        }
        before = (place, ends.last);
        cuts::checkpoint_barriers(&shared).await;
        cuts::note_first_place(&shared, ends.first).await;
        cuts::cut(&shared, ends).await;
        let space = shared.tape().space().await;
        shared.view().space = space;
    }
}

/// Forgets the last error of an idle node whose store answers, so that it is not named as the cause of a later wait.
fn forget_error(shared: &TapeShared) {
    let is_ready = shared.is_ready();
    let mut view = shared.view();
    if is_ready && view.waiting_since.is_none() {
        view.error = None;
    }
}
