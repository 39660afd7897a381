use std::fmt;

/// The anomalies that were found: their counts, and descriptions of the first few.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    counts: [usize; 4],
    descriptions: Vec<String>,
}

/// A kind of wrong behavior.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Anomaly {
    /// An acknowledged order is missing.
    Lost,
    /// A key has more than one order, or an order exists that was never acknowledged.
    Duplicated,
    /// An order differs from its acknowledgement, or a replayed key got another answer.
    Mismatch,
    /// The service gave an invalid answer, or none.
    Unexpected,
}

const DESCRIPTIONS_MAX: usize = 10;

impl Findings {
    /// Adds one anomaly.
    pub fn add(&mut self, anomaly: Anomaly, description: impl Into<String>) {
        self.counts[anomaly as usize] += 1;
        if self.descriptions.len() < DESCRIPTIONS_MAX {
            self.descriptions.push(format!("{anomaly:?}: {}", description.into()));
        }
    }

    /// Returns the number of anomalies of one kind.
    pub fn count(&self, anomaly: Anomaly) -> usize {
        self.counts[anomaly as usize]
    }

    /// Returns true if there are no anomalies.
    pub fn is_empty(&self) -> bool {
        self.counts == [0; 4]
    }

    /// Adds the findings of another check.
    pub fn extend(&mut self, others: Self) {
        for (count, more) in self.counts.iter_mut().zip(others.counts) {
            *count += more;
        }
        self.descriptions.extend(others.descriptions);
        self.descriptions.truncate(DESCRIPTIONS_MAX);
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [lost, duplicated, mismatches, unexpected] = self.counts;
        write!(
            f,
            "{lost} lost, {duplicated} duplicated, {mismatches} mismatches, {unexpected} unexpected"
        )?;
        self.descriptions.iter().try_for_each(|description| write!(f, "\n{description}"))
    }
}
