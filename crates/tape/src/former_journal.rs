//! Refuses a restore that would replace a running journal, or one with commands that the backup lacks.

use catga_engine::{Effect, Entry, RecordedAnswer};
use catga_host::timeout;
use catga_journal::WholeBackup;
use catga_vocabulary::{Fault, FaultCode, NodeName};
use futures_util::StreamExt;

use crate::format::bookmark::Bookmark;
use crate::format::record::{Point, Record, RecordKind};
use crate::incarnation::{READ_TIMEOUT, Setup};
use crate::{StoreError, Tape, has_journal};

/// What the caller of a restore knows about the journal that the store may have.
#[derive(Clone, Debug, Default)]
pub struct FormerJournal {
    /// The incarnation that an operator has named as the one to end.
    pub named: Option<u64>,
    /// The nodes of the application that are running.
    pub running: Vec<NodeName>,
}

impl FormerJournal {
    /// Fails unless the restore of `backup` may end the current journal.
    pub(crate) async fn check(&self, setup: Setup<'_>, backup: &WholeBackup) -> Result<(), Fault> {
        let Setup { host, store, .. } = setup;
        let Some(pointer) = setup.pointer().await?.1 else { return Ok(()) };
        let current = pointer.genesis.incarnation;
        if self.named == Some(current) || !setup.retry(|| has_journal(host, store)).await? {
            return Ok(());
        }
        let tape = match setup.retry(|| store.open(current)).await {
            Err(StoreError::Missing(_)) => return Ok(()),
            opened => opened?,
        };

        let described = backup.backup();
        let number = described.number;
        let is_of_current = described.position.incarnation == current;
        let bookmark =
            if is_of_current { backup.bookmark().and_then(Bookmark::decode) } else { None };
        let is_ahead = setup.retry(|| is_ahead(setup, &*tape, bookmark.as_ref())).await?;
        let why = match (self.running.first(), is_ahead) {
            (None, false) => return Ok(()),
            (None, true) => format!("it may have commands that backup {number} lacks"),
            (Some(node), false) => format!("its node `{node}` is running"),
            (Some(node), true) => {
                format!(
                    "its node `{node}` is running, and it may have commands that backup {number} lacks"
                )
            }
        };
        let message = format!(
            "nothing was restored, since that would end the journal {current:x} in {store}: {why}. If only nodes have \
             lost their disks, start them with empty directories and their BACKUP_DIR, which loses nothing. To \
             rehearse, leave out `--to`, or name other servers, NATS too. To give up what that journal has beyond \
             this backup, save its data with `backup` or `backup --stopped`, and add `--replace {current:x}`"
        );
        Err(Fault::new(FaultCode::WrongState, message))
    }
}

/// False only if `tape` has no command after `bookmark`, or no command at all if there is no bookmark.
async fn is_ahead(
    setup: Setup<'_>,
    tape: &dyn Tape,
    bookmark: Option<&Bookmark>,
) -> Result<bool, StoreError> {
    let ends = tape.ends().await?;
    let end = bookmark.map_or_else(Point::default, |bookmark| bookmark.cursor.at);
    // The running hash tells whether the tape is the one that was backed up: a failover may have replaced its end.
    let mut at = bookmark.map_or(end, |bookmark| bookmark.compare_from);
    if ends.first > at.place + 1 {
        at = end;
    }
    if ends.first > at.place + 1 || ends.last < end.place {
        return Ok(true);
    }

    let mut records = tape.read(at.place);
    while at.place < ends.last {
        let Ok(Some(next)) = timeout(setup.host, READ_TIMEOUT, records.next()).await else {
            let why = format!("{} does not return its records", setup.store);
            return Err(StoreError::Unavailable(why));
        };
        let Ok(record) = Record::decode(next?.1) else { return Ok(true) };
        at = at.next(record.hash);
        let differs = at.place == end.place && at != end;
        if differs || (at.place > end.place && may_have_command(&record)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// False for elections, and for entries in which nodes only keep their sessions, clocks and cursors.
fn may_have_command(record: &Record) -> bool {
    let Some(header) = record.header.filter(|header| header.kind == RecordKind::Entry) else {
        return false;
    };
    let is_command = |effect: &Effect| {
        let has_answer = !matches!(effect.answer, RecordedAnswer::None);
        has_answer || effect.key.is_some() || !effect.events.is_empty()
    };
    let is_bookkeeping = |entry: Entry| !entry.effects.iter().any(is_command);
    header.parts > 1 || !Entry::decode(&record.body()).is_ok_and(is_bookkeeping)
}
