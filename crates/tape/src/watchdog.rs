//! Notices what no record tells: a new incarnation, a tape that has become shorter, and a reader
//! that returns nothing.

use std::sync::Arc;

use crate::driver::Command;
use crate::faults;
use crate::format::birth::PointerValue;
use crate::shared::Shared;

/// Runs until it is aborted. The driver reports a store that cannot be reached.
pub(crate) async fn run(shared: Arc<Shared>) {
    let incarnation = shared.birth().incarnation;
    // The node's place and the end of the tape at the last check.
    let mut before = (0, 0);
    // The driver may have stopped.
    let send = |command| _ = shared.commands.send(command);
    loop {
        shared.host.sleep(shared.options.timing.check_interval).await;
        if let Ok(Some(pointer)) = shared.store.pointer().await
            && let Ok(pointer) = PointerValue::decode(&pointer.value)
            && pointer.birth.incarnation != incarnation
        {
            return send(Command::Fail(faults::incarnation_ended(&*shared.store, incarnation)));
        }
        let place = shared.view().cursor.at.place;
        let Ok(ends) = shared.tape().ends().await else { continue };
        let is_applier_idle = shared.applied.get().0 == place;
        if ends.last < place {
            send(Command::Recheck("the tape has become shorter"));
        } else if before.0 == place && before.1 > place && is_applier_idle {
            send(Command::Recheck("the tape has records that its reader does not return"));
        }
        before = (place, ends.last);
    }
}
