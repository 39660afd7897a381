use catga_vocabulary::{Condition, Offset};

use crate::{EVENT_CONDITIONS, Engine, State};

/// Checks whether a condition of an effect holds in the current state.
///
/// # Errors
/// If it does not hold: the offset of the conflicting effect, or zero if the stream or record does not exist.
pub(crate) fn check(condition: &Condition, engine: &Engine<impl State>) -> Result<(), Offset> {
    let state = &engine.state;
    let (holds, at) = match condition {
        Condition::StreamAt { stream, version } => {
            let head = state.get_stream(stream).unwrap_or_default();
            (head.version == *version, head.offset)
        }
        Condition::StreamAbsent { stream } => {
            let head = state.get_stream(stream).unwrap_or_default();
            (head.version == 0, head.offset)
        }
        Condition::RecordAt { key, offset } => {
            let found = state.get_record(key).map(|head| head.offset);
            (found == *offset, found.unwrap_or_default())
        }
        Condition::TagQuiet { tag, after } => {
            let last = state.get_tag(tag).unwrap_or_default();
            (last <= *after, last)
        }
        Condition::WrittenBy { stream, attempt } => {
            let head = state.get_stream(stream);
            let holds = head.is_some_and(|head| head.writer == *attempt);
            (holds, head.unwrap_or_default().offset)
        }
        Condition::EventsQuiet { names, after, .. } if engine.version >= EVENT_CONDITIONS => {
            let last = engine.last_events.last_of(names);
            (last <= *after, last)
        }
        // An unknown condition never holds.
        _ => (false, Offset::ZERO),
    };
    if holds { Ok(()) } else { Err(at) }
}
