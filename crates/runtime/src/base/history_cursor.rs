use std::fmt;
use std::str::FromStr;

use catga_core::{EventMeta, Offset, Position, RecordedEvent};
use catga_journal::EventScan;

/// A point between two events of the history, from which a reader resumes.
///
/// It is created from an event, or from a [`Position`], which stands for all events there. It converts to and from
/// text for URLs and files:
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
    /// The event within the effect; none for all of them.
    index: Option<u32>,
}

impl HistoryCursor {
    /// The position of the effect.
    pub fn position(self) -> Position {
        self.position
    }

    /// The index of the event within its effect; none if the cursor stands for all events there.
    pub fn index(self) -> Option<u32> {
        self.index
    }

    /// The index at which `scan` resumes, if this cursor points into its next effect.
    pub(crate) fn index_for(self, scan: &EventScan) -> Option<u32> {
        let index = self.index.filter(|_| self.position.offset == scan.next_offset())?;
        Some(index.saturating_add((!scan.is_back).into()))
    }

    /// The cursor in the same journal that resumes where `scan` does.
    pub(crate) fn moved_to(self, scan: &EventScan) -> Self {
        let index = scan.index.and_then(|index| index.checked_sub((!scan.is_back).into()));
        let offset = if index.is_some() { scan.next_offset() } else { scan.at };
        Self { position: Position { offset, ..self.position }, index }
    }

    /// The exclusive lower bound as an offset. The range includes the cursor's effect if the cursor points into it.
    pub(crate) fn offset_after(self) -> Offset {
        self.index.map_or(self.position.offset, |_| previous(self.position.offset))
    }

    /// The inclusive upper bound as an offset.
    pub(crate) fn offset_upto(self) -> Offset {
        self.index.map_or_else(|| previous(self.position.offset), |_| self.position.offset)
    }

    /// True if `event` comes after this, as a lower bound.
    pub(crate) fn is_before(self, event: &EventMeta) -> bool {
        let last = (self.position.offset, self.index.unwrap_or(u32::MAX));
        (event.position.offset, event.index) > last
    }

    /// True if `event` comes before this, as an upper bound.
    pub(crate) fn is_after(self, event: &EventMeta) -> bool {
        (event.position.offset, event.index) < (self.position.offset, self.index.unwrap_or(0))
    }
}

fn previous(offset: Offset) -> Offset {
    Offset(offset.0.saturating_sub(1))
}

impl From<Position> for HistoryCursor {
    fn from(position: Position) -> Self {
        Self { position, index: None }
    }
}

impl From<&EventMeta> for HistoryCursor {
    fn from(event: &EventMeta) -> Self {
        Self { position: event.position, index: Some(event.index) }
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
        self.index.map_or(Ok(()), |index| write!(f, ".{index}"))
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
        let (position, index) = text.split_once('.').map_or((text, None), |it| (it.0, Some(it.1)));
        // `parse` accepts a sign.
        let is_number = |index: &str| index.bytes().all(|byte| byte.is_ascii_digit());
        let index = match index {
            Some(index) if is_number(index) => Some(index.parse().map_err(|_| ParseCursorError)?),
            Some(_) => return Err(ParseCursorError),
            None => None,
        };
        Ok(Self { position: position.parse().map_err(|_| ParseCursorError)?, index })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_round_trips_as_text() {
        for text in ["1a2b-0-ff", "1a2b-0-ff.0", "1a2b-0-ff.4294967295"] {
            assert_eq!(
                text.parse::<HistoryCursor>().map(|cursor| cursor.to_string()),
                Ok(text.into())
            );
        }
        for text in
            ["", "1a2b", "1a2b-0-ff.", "1a2b-0-ff.+1", "1a2b-0-ff.4294967296", "1a2b-0-ff.1.2"]
        {
            assert_eq!(text.parse::<HistoryCursor>(), Err(ParseCursorError), "{text:?}");
        }
    }
}
