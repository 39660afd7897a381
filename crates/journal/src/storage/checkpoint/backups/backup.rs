use std::fmt;
use std::str::FromStr;

use catga_vocabulary::{NodeName, Position, Timestamp};

/// One backup, as its manifest describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backup {
    /// Its number in the directory. Numbers increase and are never reused.
    pub number: u64,
    /// The position of the last effect in the backup.
    pub position: Position,
    /// When the copy began, by the node's clock. The backup has no later effect.
    pub at: Timestamp,
    /// The cluster id; empty without a cluster.
    pub cluster: String,
    /// The node that made it.
    pub node: NodeName,
    /// The number of pieces.
    pub pieces: u64,
    /// The size of all pieces.
    pub bytes: u64,
    /// The number of pieces that were copied, because no earlier backup had them.
    pub new_pieces: u64,
    /// The bytes that were copied.
    pub new_bytes: u64,
    /// The names of the [attached](super::Backups::attach) files.
    pub attached: Vec<String>,
    /// The views that it neither has nor can rebuild.
    pub lacking: Vec<String>,
    /// True if its node ran no jobs, as a rehearsal's copy does: before `resume`, or with `CATGA_HOLD_JOBS`.
    pub holds_jobs: bool,
    /// The [stamp](crate::Journal::stamp) of its last effect, if it has recorded one.
    #[doc(hidden)]
    pub stamp: Option<u64>,
    /// The [family](super::Ancestry::family) of its journal, if it has recorded that.
    #[doc(hidden)]
    pub family: Option<u64>,
}

/// Selects a backup in a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Which {
    /// The newest one.
    #[default]
    Latest,
    /// The one with this number.
    Number(u64),
    /// The newest one whose [time](Backup::at) is before this one.
    Before(Timestamp),
}

/// The error for a text that does not select a backup.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a backup: use `latest` or a number, such as 7")]
pub struct ParseWhichError(String);

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Latest => f.write_str("latest"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Before(time) => write!(f, "before {time}"),
        }
    }
}

impl FromStr for Which {
    type Err = ParseWhichError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "latest" => Ok(Self::Latest),
            number => {
                let number = number.parse().map_err(|_| ParseWhichError(text.to_owned()))?;
                Ok(Self::Number(number))
            }
        }
    }
}

impl From<u64> for Which {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selector_round_trips_through_text() {
        for which in [Which::Latest, Which::Number(7)] {
            assert_eq!(which.to_string().parse(), Ok(which));
        }
        for wrong in ["", "newest", "-1", "7.backup"] {
            assert!(wrong.parse::<Which>().is_err_and(|error| error.to_string().contains(wrong)));
        }
    }
}
