use catga_core::sorted::VecMap;
use parking_lot::Mutex;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The commands whose due jobs a scanner has passed, because they had no slot.
///
/// The jobs wait in the journal. Only the range of their pointers is in memory.
pub(super) struct Backlogs {
    /// None while the command's last range is being dispatched.
    ranges: Mutex<VecMap<String, Option<PointerRange>>>,
    begun: UnboundedSender<String>,
}

/// The first and the last key. Pointers of other commands may lie between them.
pub(super) type PointerRange = (String, String);

impl Backlogs {
    /// The receiver gets each command whose backlog begins.
    pub(crate) fn new() -> (Self, UnboundedReceiver<String>) {
        let (begun, commands) = unbounded_channel();
        (Self { ranges: Mutex::default(), begun }, commands)
    }

    pub(super) fn contains(&self, command: &str) -> bool {
        self.ranges.lock().contains_key(command)
    }

    pub(crate) fn add(&self, command: &str, pointer: &str) {
        let mut ranges = self.ranges.lock();
        let range = ranges.entry(command.to_owned()).or_insert_with(|| {
            // The receiver ends only with the scanner.
            let _ = self.begun.send(command.to_owned());
            None
        });
        match range {
            Some((first, _)) if pointer < first.as_str() => pointer.clone_into(first),
            Some((_, last)) if pointer > last.as_str() => pointer.clone_into(last),
            Some(_) => {}
            None => *range = Some((pointer.to_owned(), pointer.to_owned())),
        }
    }

    /// Takes the pointers that were added since the last call. Ends the backlog if there are none.
    pub(crate) fn take(&self, command: &str) -> Option<PointerRange> {
        let mut ranges = self.ranges.lock();
        let range = ranges.get_mut(command)?.take();
        if range.is_none() {
            ranges.remove(command);
        }
        range
    }
}
