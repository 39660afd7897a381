//! Compares two variants of an `untagged` enum.
//!
//! They are alike if they ask for the same parts until the earlier one accepts the sample, and no sample on the way
//! tells them apart. So a variant that checks its value, and leaves the others to a later one, is not reported.

use super::PARTS_MAX;
use super::reading::{Complaint, Reading};
use super::sample::{ANY_KEY, Kind, SCALARS, Sample};

/// True if an `untagged` enum has refused `value` in `reading`, and two of its variants are alike.
pub(super) fn has_alike(
    read: fn(&Sample) -> Reading,
    value: &Sample,
    reading: &Reading,
    floor: usize,
) -> bool {
    let all = &reading.complaints;
    let is_alike = |earlier: usize, later: usize| {
        let floor = match (&all[earlier], &all[later]) {
            (Complaint::Wants(_), Complaint::Wants(_)) => value.depth(),
            // The enum is flattened.
            (one @ Complaint::Lacks(_), other) if one == other => floor,
            _ => return false,
        };
        let pair = Pair { read, earlier, later, count: all.len(), floor };
        pair.is_alike(value.clone(), [all[earlier].clone(), all[later].clone()])
    };
    reading.error() == Some(&Complaint::Misfit)
        && (0..all.len()).any(|later| (0..later).any(|earlier| is_alike(earlier, later)))
}

/// Two variants, by the indexes of their complaints.
struct Pair {
    read: fn(&Sample) -> Reading,
    earlier: usize,
    later: usize,
    /// The number of complaints if no variant accepts.
    count: usize,
    floor: usize,
}

/// What two variants make of a sample.
enum Outcome {
    EarlierAccepts,
    /// Both want more.
    Incomplete([Complaint; 2]),
    Differ,
    Unknown,
}

/// What is known of a sample that the earlier variant does not refuse.
#[derive(Clone, Copy)]
enum Fit {
    /// The later one takes it too.
    Both,
    /// It begins a list or a map, whose parts will tell.
    Beginning,
    Unknown,
}

impl Pair {
    fn is_alike(&self, mut value: Sample, mut complaints: [Complaint; 2]) -> bool {
        for _ in 0..PARTS_MAX {
            let mut accepted = None;
            let mut next = None;
            for (sample, fit) in self.samples(&value, &complaints) {
                match (self.outcome(&sample), fit) {
                    (Outcome::Differ, _) => return false,
                    (Outcome::EarlierAccepts, Fit::Both) => accepted = Some(sample),
                    (Outcome::Incomplete(new), Fit::Both | Fit::Beginning)
                    | (Outcome::Incomplete(new @ [Complaint::Wants(_), _]), Fit::Unknown) => {
                        next = next.or(Some((sample, new)));
                    }
                    _ => {}
                }
            }
            if let Some(accepted) = accepted {
                // The later variant may be a longer tuple.
                let mut longer = accepted.longer_lists().into_iter();
                return !longer.any(|(depth, sample)| {
                    depth >= self.floor && matches!(self.outcome(&sample), Outcome::Differ)
                });
            }
            let Some(next) = next else { break };
            (value, complaints) = next;
        }
        false
    }

    /// The samples that may follow `value`.
    fn samples(&self, value: &Sample, complaints: &[Complaint; 2]) -> Vec<(Sample, Fit)> {
        let parts: Vec<_> = match complaints {
            [Complaint::Wants(one), Complaint::Wants(other)] => {
                let fit = if one == other { Fit::Both } else { Fit::Unknown };
                let is_one_struct = one == other && one.starts_with("struct ");
                let scalars = SCALARS.into_iter().map(|scalar| (scalar, fit));
                let collections = [
                    (Sample::with_hole(Kind::Map, ANY_KEY), Fit::Beginning),
                    (Sample::EMPTY_MAP, if is_one_struct { Fit::Both } else { Fit::Beginning }),
                    (Sample::with_hole(Kind::List, ANY_KEY), Fit::Beginning),
                ];
                scalars.chain(collections).collect()
            }
            [Complaint::Variants(names), _] => {
                let units = names.iter().map(|name| (Sample::Text(name), Fit::Both));
                let others =
                    names.iter().map(|name| (Sample::with_hole(Kind::Map, name), Fit::Unknown));
                units.chain(others).collect()
            }
            [missing, _] => {
                let extensions = value.extensions(missing).into_iter();
                return extensions
                    .filter(|(depth, _)| *depth >= self.floor)
                    .map(|(_, sample)| (sample, Fit::Unknown))
                    .collect();
            }
        };
        parts.into_iter().map(|(part, fit)| (value.with_last(part), fit)).collect()
    }

    fn outcome(&self, sample: &Sample) -> Outcome {
        use Complaint::{Lacks, Length, Variants, Wants};
        let reading = (self.read)(sample);
        let all = &reading.complaints;
        let accepting = match reading.error() {
            _ if reading.is_accepted => all.len(),
            // A type around the enum wants more.
            Some(Lacks(_) | Length(_)) => all.len() - 1,
            _ if all.len() != self.count => return Outcome::Differ,
            _ => {
                return match [all[self.earlier].clone(), all[self.later].clone()] {
                    both @ [Wants(_), Wants(_)] => Outcome::Incomplete(both),
                    [one, other] if one != other => Outcome::Differ,
                    both @ [Lacks(_) | Length(_) | Variants(_), _] => Outcome::Incomplete(both),
                    _ => Outcome::Unknown,
                };
            }
        };
        match accepting {
            at if at == self.earlier => Outcome::EarlierAccepts,
            at if at == self.later => Outcome::Differ,
            _ => Outcome::Unknown,
        }
    }
}
