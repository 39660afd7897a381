//! [`HistoryCursor`], the point at which a reader of the history resumes, and its text form.
//!
//! A [`Position`] names an effect, and one effect may record many events. A page of events may end in the middle of an
//! effect, so a cursor can also name one event within the effect.

use std::fmt;
use std::str::FromStr;

use catga_journal::EventScan;
use catga_vocabulary::{EventMeta, Offset, Position, RecordedEvent};

/// A point between two events of the history, from which a reader resumes.
///
/// A cursor is created from an event, or from a [`Position`], which stands for all events of the effect at that
/// position. It converts to and from text for URLs and files:
///
/// ```
/// # fn main() -> Result<(), catga_runtime::ParseCursorError> {
/// use catga_runtime::HistoryCursor;
///
/// let cursor: HistoryCursor = "1a2b-0-ff.3".parse()?; // at the fourth event of the effect at 1a2b-0-ff
/// assert_eq!(cursor.position().to_string(), "1a2b-0-ff");
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct HistoryCursor {
    position: Position,
    /// The index of the event within the effect. `None` if the cursor stands for the whole effect.
    index: Option<u32>,
    /// The applied offset when the read began at the start of the history. Zero once the cursor has passed all that
    /// was forgotten by then.
    excused_upto: Offset,
}

impl HistoryCursor {
    fn new(position: Position, index: Option<u32>) -> Self {
        Self { position, index, excused_upto: Offset::ZERO }
    }

    /// The position of the effect.
    pub fn position(self) -> Position {
        self.position
    }

    /// The index of the event within its effect; `None` if the cursor stands for all events of the effect.
    pub fn index(self) -> Option<u32> {
        self.index
    }

    /// The value for [`EventScan::index`] that makes `scan` resume just after the cursor's event, or just before it if
    /// the scan runs backward. `None` unless that event is in the effect that `scan` reads next.
    pub(crate) fn index_for(self, scan: &EventScan) -> Option<u32> {
        let index = self.index?;
        if self.position.offset != scan.next_offset() {
            return None;
        }
        // A backward scan reads the events below its index. A forward scan begins with the event at its index.
        Some(if scan.is_back { index } else { index.saturating_add(1) })
    }

    /// Returns the cursor from which a reader continues exactly where `scan` would. Only the incarnation and the
    /// partition are taken from `self`.
    pub(crate) fn moved_to(self, scan: &EventScan) -> Self {
        // The reverse of `index_for`.
        let index =
            if scan.is_back { scan.index } else { scan.index.and_then(|next| next.checked_sub(1)) };
        let offset = if index.is_some() { scan.next_offset() } else { scan.at };
        Self::new(Position { offset, ..self.position }, index)
    }

    /// The same place, whose reader does not expect the events that were forgotten by the effect at `offset` or earlier.
    pub(crate) fn excusing(self, offset: Offset) -> Self {
        let excused_upto = if offset > self.offset_after() { offset } else { Offset::ZERO };
        Self { excused_upto, ..self }
    }

    pub(crate) fn excused_upto(self) -> Offset {
        self.excused_upto
    }

    /// To read the events after this cursor, read the effects after the returned offset.
    pub(crate) fn offset_after(self) -> Offset {
        match self.index {
            // The cursor's own effect may have more events, so it must be read too.
            Some(_) => previous(self.position.offset),
            None => self.position.offset,
        }
    }

    /// To read the events before this cursor, read the effects up to and including the returned offset.
    pub(crate) fn offset_upto(self) -> Offset {
        match self.index {
            // The cursor's own effect may have earlier events, so it must be read too.
            Some(_) => self.position.offset,
            None => previous(self.position.offset),
        }
    }

    /// True if `event` comes after the event that this cursor names, or after the whole effect if it names no event.
    pub(crate) fn is_before(self, event: &EventMeta) -> bool {
        let last_index = self.index.unwrap_or(u32::MAX);
        (event.position.offset, event.index) > (self.position.offset, last_index)
    }

    /// True if `event` comes before the event that this cursor names, or before the whole effect if it names no event.
    pub(crate) fn is_after(self, event: &EventMeta) -> bool {
        let first_index = self.index.unwrap_or(0);
        (event.position.offset, event.index) < (self.position.offset, first_index)
    }
}

fn previous(offset: Offset) -> Offset {
    Offset(offset.0.saturating_sub(1))
}

impl From<Position> for HistoryCursor {
    fn from(position: Position) -> Self {
        Self::new(position, None)
    }
}

impl From<&EventMeta> for HistoryCursor {
    fn from(event: &EventMeta) -> Self {
        Self::new(event.position, Some(event.index))
    }
}

impl From<&RecordedEvent> for HistoryCursor {
    fn from(event: &RecordedEvent) -> Self {
        Self::from(&event.meta)
    }
}

impl fmt::Display for HistoryCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.position)?;
        if let Some(index) = self.index {
            write!(f, ".{index}")?;
        }
        if self.excused_upto > Offset::ZERO {
            write!(f, "~{}", self.excused_upto.0)?;
        }
        Ok(())
    }
}

/// The text is not a valid history cursor.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a place in the history: expected a position such as `1a2b-0-ff`, or one with the number of \
     an event such as `1a2b-0-ff.3`"
)]
pub struct ParseCursorError;

impl FromStr for HistoryCursor {
    type Err = ParseCursorError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (place, excused) = text.split_once('~').unwrap_or((text, "0"));
        let (position, index) = match place.split_once('.') {
            Some((position, index)) => (position, Some(parse_number(index)?)),
            None => (place, None),
        };
        let position = position.parse::<Position>().map_err(|_| ParseCursorError)?;
        Ok(Self::new(position, index).excusing(Offset(parse_number(excused)?)))
    }
}

fn parse_number<N: FromStr>(text: &str) -> Result<N, ParseCursorError> {
    // `parse` alone would accept a sign, as in `+1`.
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(ParseCursorError);
    }
    text.parse().map_err(|_| ParseCursorError)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips_as_text() {
        for text in ["1a2b-0-ff", "1a2b-0-ff.0", "1a2b-0-ff.4294967295", "1a2b-0-ff.3~300"] {
            assert_eq!(
                text.parse::<HistoryCursor>().map(|cursor| cursor.to_string()),
                Ok(text.into())
            );
        }
        for text in [
            "",
            "1a2b",
            "1a2b-0-ff.",
            "1a2b-0-ff.+1",
            "1a2b-0-ff.4294967296",
            "1a2b-0-ff.1.2",
            "1a2b-0-ff~",
        ] {
            assert_eq!(text.parse::<HistoryCursor>(), Err(ParseCursorError), "{text:?}");
        }
    }
}
