use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The number of a recorded effect, from 1 and without gaps. Zero is before the first effect.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Offset(pub u64);

impl Offset {
    /// Before the first effect.
    pub const ZERO: Self = Self(0);

    /// The offset after this one.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

crate::format_by!(Display for Offset, |offset, f| fmt::Display::fmt(&offset.0, f));

/// A position in the journal, such as that of an event, or the latest one that a caller has seen.
///
/// Positions of different incarnations must not be compared. The incarnation changes when the journal may have
/// lost effects: after a restore, and at each start of a journal in memory.
///
/// As text, `incarnation-partition-offset` in hexadecimal, it is a session token for any node. Each position
/// has exactly one text.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The incarnation of the journal.
    pub incarnation: u64,
    /// The partition; currently always zero.
    pub partition: u32,
    /// The number of effects up to this position.
    pub offset: Offset,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.incarnation, self.partition, self.offset.0)
    }
}

/// The text is not a position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParsePositionError;

impl fmt::Display for ParsePositionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("not a position: expected three hexadecimal numbers such as `1a2b-0-ff`")
    }
}

impl std::error::Error for ParsePositionError {}

impl FromStr for Position {
    type Err = ParsePositionError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split('-');
        let mut number = || {
            let part = parts.next().ok_or(ParsePositionError)?;
            // `from_str_radix` accepts a sign, leading zeros and capital letters, so that a position would have
            // several texts.
            let is_valid = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            if !part.bytes().all(is_valid) || part.len() > 1 && part.starts_with('0') {
                return Err(ParsePositionError);
            }
            u64::from_str_radix(part, 16).map_err(|_| ParsePositionError)
        };
        let incarnation = number()?;
        let partition = number()?;
        let offset = number()?;
        if parts.next().is_some() {
            return Err(ParsePositionError);
        }
        let partition = u32::try_from(partition).map_err(|_| ParsePositionError)?;
        Ok(Self { incarnation, partition, offset: Offset(offset) })
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = std::borrow::Cow::<str>::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_round_trips_as_text() {
        let position = Position { incarnation: u64::MAX, partition: 3, offset: Offset(0x1f) };
        assert_eq!(position.to_string(), "ffffffffffffffff-3-1f");
        assert_eq!(position.to_string().parse(), Ok(position));
    }

    #[test]
    fn other_texts_are_rejected() {
        let texts =
            ["", "1", "1-2", "1-2-3-4", "1-2-x", "+1-0-1", "1-100000000-1", "1--1", " 1-0-1"];
        // The last ones are alternative texts of valid positions.
        for text in texts.into_iter().chain(["A-0-1", "01-0-1", "1-00-1"]) {
            assert_eq!(text.parse::<Position>(), Err(ParsePositionError), "{text:?}");
        }
    }
}
