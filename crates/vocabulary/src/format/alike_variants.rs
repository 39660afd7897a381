//! Finds an `untagged` enum within a type that reads one of its variants as an earlier one. A type goes in, and the
//! place of the enum comes out.
//!
//! Serde shows no variant of such an enum, so no comparison of values notices that. But its errors say what a type
//! expects, and it makes one for each variant that it tries. The search grows a [`Sample`] as these errors ask.

mod known;
mod pair;
mod reading;
mod sample;

use std::collections::BTreeSet;
use std::fmt;

use serde::de::DeserializeOwned;

use self::reading::{Complaint, Reading, read};
use self::sample::{ANY_KEY, Kind, SCALARS, Sample};

/// The most places of one type that are explored.
const PLACES_MAX: usize = 4096;

/// The most parts that are added to complete one value.
const PARTS_MAX: usize = 64;

/// The deepest nesting of a sample.
const DEPTH_MAX: usize = 24;

/// How many lists and maps directly within each other are explored. A type for any value has no end of them.
const COLLECTIONS_MAX: usize = 3;

/// Where a type has an `untagged` enum that reads a variant as an earlier one.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AlikeVariants {
    /// The fields and variants that lead to it, separated by dots.
    pub path: String,
    /// The Rust name of the enum, or of a type that contains it.
    pub within: &'static str,
}

impl AlikeVariants {
    /// Searches `T`.
    #[cold]
    pub fn of<T: DeserializeOwned>() -> Option<Self> {
        Self::search(read::<T>)
    }

    fn search(read: fn(&Sample) -> Reading) -> Option<Self> {
        // The code of a type may panic at a made-up value.
        if cfg!(panic = "abort") {
            return None;
        }
        let mut search = Search { read, seen: BTreeSet::new(), places: 0 };
        // A made-up `Personal` comes from no caller.
        crate::Decryption::allow_stored_in(|| search.explore(Sample::HOLE, 0))
    }
}

/// Completes a sentence that begins with the name of the type.
impl fmt::Display for AlikeVariants {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("has an `untagged` enum")?;
        if !self.path.is_empty() {
            write!(f, " at `{}`", self.path)?;
        }
        write!(
            f,
            " (in `{}`) that reads one of its variants as an earlier one; remove `#[serde(untagged)]`, and if such \
             values are stored, declare their schema as a past version",
            self.within
        )
    }
}

/// The methods that take a `floor` change no part of a sample above that depth.
struct Search {
    read: fn(&Sample) -> Reading,
    /// The explored types, or lists of variants, each with the name under which it was found.
    seen: BTreeSet<(Vec<&'static str>, &'static str)>,
    places: usize,
}

impl Search {
    /// Explores the hole of `value`, and then each part that the type asks for.
    fn explore(&mut self, mut value: Sample, floor: usize) -> Option<AlikeVariants> {
        while self.places < PLACES_MAX && value.depth() <= DEPTH_MAX {
            self.places += 1;
            let reading = (self.read)(&value);
            let depth = value.depth();
            if pair::has_alike(self.read, &value, &reading, floor) {
                return Some(AlikeVariants { path: value.path(), within: reading.buffered });
            }
            if !reading.has_reached_hole() {
                value = self.extended(&value, &reading, floor)?;
                continue;
            }
            for (part, floor) in self.parts(&value, &reading, floor) {
                if let Some(found) = self.explore(value.with_last(part), floor) {
                    return Some(found);
                }
            }
            if depth == floor {
                break;
            }
            value = self.completed(value, depth)?;
        }
        None
    }

    /// What to explore in place of the hole, each with its floor.
    fn parts(&mut self, value: &Sample, reading: &Reading, floor: usize) -> Vec<(Sample, usize)> {
        let depth = value.depth();
        let names = value.names();
        let name = names.iter().copied().rfind(|name| *name != ANY_KEY).unwrap_or(ANY_KEY);
        let collections = names.iter().rev().take_while(|name| **name == ANY_KEY).count();
        let mut parts = Vec::new();
        match reading.error() {
            Some(Complaint::Offers(type_name, kind, fields))
                if self.seen.insert((vec![*type_name], name)) =>
            {
                parts.extend(
                    fields.iter().map(|field| (Sample::with_hole(*kind, field), depth + 1)),
                );
                // An enum with `tag` and `content` reads the second field only after the first.
                parts.extend((fields.len() == 2).then_some((Sample::EMPTY_MAP, depth)));
            }
            Some(Complaint::Wants(_)) if collections < COLLECTIONS_MAX => parts.extend([
                (Sample::with_hole(Kind::Map, ANY_KEY), depth + 1),
                (Sample::EMPTY_MAP, depth),
                (Sample::with_hole(Kind::List, ANY_KEY), depth),
            ]),
            _ => {}
        }
        // Only these errors name the variants of an enum with a `tag`.
        let variants = if floor < depth { self.variants(value) } else { &[] };
        if !variants.is_empty() && self.seen.insert((variants.to_vec(), name)) {
            for variant in variants {
                parts.push((Sample::Text(variant), floor));
                parts.push((Sample::with_hole(Kind::Map, variant), depth + 1));
            }
        }
        parts
    }

    /// The variants of the enum at the hole, if it is one.
    fn variants(&self, value: &Sample) -> &'static [&'static str] {
        match (self.read)(&value.with_last(Sample::Text(ANY_KEY))).error() {
            Some(Complaint::Variants(variants)) => variants,
            _ => &[],
        }
    }

    /// Replaces the hole with something that the type accepts.
    fn completed(&self, mut value: Sample, floor: usize) -> Option<Sample> {
        for _ in 0..PARTS_MAX {
            let reading = (self.read)(&value);
            if !reading.has_reached_hole() {
                match self.extended(&value, &reading, floor) {
                    Some(extended) => value = extended,
                    None => return Some(value),
                }
                continue;
            }
            let variants = self.variants(&value).iter();
            let units = variants.clone().map(|variant| Sample::Text(variant));
            let others = variants.map(|variant| Sample::with_hole(Kind::Map, variant));
            let parts = units.chain(SCALARS).chain([Sample::EMPTY_MAP, Sample::EMPTY_LIST]);
            let mut filled = parts.chain(others).map(|part| value.with_last(part));
            value = filled.find(|sample| (self.read)(sample).fits())?;
        }
        None
    }

    /// Adds a hole for the field or the element that the type misses.
    fn extended(&self, value: &Sample, reading: &Reading, floor: usize) -> Option<Sample> {
        // A hole is not reached while a value before it is incomplete, so the outermost match is the right one.
        let mut extensions = value.extensions(reading.error()?).into_iter();
        let (depth, extended) =
            extensions.find(|(_, sample)| (self.read)(sample).has_reached_hole())?;
        (depth >= floor).then_some(extended)
    }
}

#[cfg(test)]
mod tests;
