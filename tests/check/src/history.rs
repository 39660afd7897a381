use std::collections::BTreeMap;

use crate::Operation;

/// The operations of all clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    operations: BTreeMap<u64, Operation>,
    /// True if the last line is incomplete because the recording process died.
    pub is_truncated: bool,
}

impl History {
    /// Reads the file of a [`Recorder`](crate::Recorder): one operation per line. A later line
    /// replaces an earlier one with the same number, because each operation is written when it is
    /// sent and when it returns.
    ///
    /// # Errors
    /// If a complete line cannot be decoded.
    pub fn read(text: &str) -> Result<Self, ParseError> {
        let mut history = Self::default();
        let mut lines = text.split_inclusive('\n').enumerate().peekable();
        while let Some((number, line)) = lines.next() {
            let is_cut = lines.peek().is_none() && !line.ends_with('\n');
            match serde_json::from_str(line) {
                Ok(operation) => history.push(operation),
                Err(_) if is_cut => history.is_truncated = true,
                Err(source) => return Err(ParseError { line: number + 1, source }),
            }
        }
        Ok(history)
    }

    /// Adds an operation, or replaces the one with its number.
    pub fn push(&mut self, operation: Operation) {
        self.operations.insert(operation.number, operation);
    }

    /// Returns the operation with this number.
    pub fn get_mut(&mut self, number: u64) -> Option<&mut Operation> {
        self.operations.get_mut(&number)
    }

    /// Returns all operations by number.
    pub fn operations(&self) -> impl Iterator<Item = &Operation> + Clone {
        self.operations.values()
    }

    /// Returns the number of operations.
    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Returns true if there are no operations.
    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }
}

impl FromIterator<Operation> for History {
    fn from_iter<I: IntoIterator<Item = Operation>>(operations: I) -> Self {
        let mut history = Self::default();
        operations.into_iter().for_each(|operation| history.push(operation));
        history
    }
}

/// A line that cannot be decoded.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: {source}")]
pub struct ParseError {
    /// Line number, from 1.
    pub line: usize,
    pub(crate) source: serde_json::Error,
}
