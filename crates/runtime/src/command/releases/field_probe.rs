//! Finds a field that was probably renamed: a stored struct has a field that its Rust type ignores, and also lacks a
//! field that the type has. For example, the payload has `note`, and the type has only an optional `comment`.
//!
//! The payload is first *reread*: decoded as its type, and encoded again. A field that disappears on the way is a
//! suspect, but the type may have read it under an alias. A *probe* settles that: it decodes a copy of the payload in
//! which the field occurs twice. Serde refuses a known field that occurs twice, and skips an unknown one. This also
//! holds with `#[serde(flatten)]` and `#[serde(tag = …)]`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::panic::catch_unwind;

use catga_core::Reread;
use rmpv::Value;

use super::payload_tree::{Location, Path, PayloadTree};
use super::variant_probe::lost_variant;

/// A search makes at most this many probes of one payload.
pub(super) const PROBES_MAX: usize = 256;

/// One suspect is probed in at most this many places of a payload. Without this limit, the values of a large map could
/// use up all probes, and leave none for the other structs.
pub(super) const LOCATIONS_MAX: usize = 8;

/// Decodes a payload as one type, and encodes the value again: [`Reread::of`] for that type.
pub(crate) type Reader = fn(&[u8]) -> Result<Reread, String>;

/// A field of a payload whose value the type ignores.
pub(super) struct IgnoredField {
    pub(super) name: String,
    /// A field that the type has, but that the stored struct with the ignored field lacks. If there is one, the ignored
    /// field may have been renamed to it.
    pub(super) missing: Option<String>,
}

/// Describes a renamed field or a [lost variant](super::variant_probe) in `payload`, and what to do about it. The text
/// continues a sentence whose subject is the payload: "has the field …".
///
/// `None` if nothing was found, and for formats other than MessagePack and JSON.
pub(crate) fn renamed_field(reader: Reader, payload: &[u8]) -> Option<String> {
    // An error or a panic of the decoder is ignored here, since the code that uses the payload reports it.
    let Loss { problem, stored_name: name } =
        catch_unwind(|| find_loss(reader, payload)).ok()??;
    Some(format!(
        "{problem}; if it was renamed, add `#[serde(alias = \"{name}\")]`; otherwise declare the stored schema as \
         a past version"
    ))
}

/// Finds a field of `payload` that `reader` ignores. A field that may have been renamed is preferred. Otherwise the
/// result is the first ignored field that is not [blank](Content::Blank).
pub(super) fn ignored_field(
    reader: Reader,
    digest: fn(&[u8]) -> u64,
    payload: &[u8],
) -> Option<IgnoredField> {
    let found = catch_unwind(|| {
        let Reread { bytes, omitted } = reader(payload).ok()?;
        // The bytes may differ only in the order of a map or a set, which the digest ignores.
        if bytes == payload || digest(&bytes) == digest(payload) {
            return None;
        }
        let stored = PayloadTree::parse(payload)?;
        let reread = PayloadTree::parse(&bytes)?;

        let mut search = FieldSearch::new(reader, &stored);
        match search.find_renamed(&reread, &omitted) {
            Ok(Some(Renamed { ignored, missing })) => {
                Some(IgnoredField { name: ignored, missing: Some(missing) })
            }
            Ok(None) | Err(GaveUp) => {
                Some(IgnoredField { name: search.first_ignored?, missing: None })
            }
        }
    });
    // An error or a panic of the decoder is ignored here, since the code that uses the payload reports it.
    found.ok()?
}

/// A field or a variant that is lost when its payload is decoded.
struct Loss {
    /// The description for the finding.
    problem: String,
    /// The name of the field or the variant in the payload.
    stored_name: String,
}

/// Searches `payload` for a renamed field, and then for a lost variant.
fn find_loss(reader: Reader, payload: &[u8]) -> Option<Loss> {
    let Reread { bytes, omitted } = reader(payload).ok()?;
    if bytes == payload {
        return None;
    }
    let stored = PayloadTree::parse(payload)?;
    let reread = PayloadTree::parse(&bytes)?;

    let renamed = FieldSearch::new(reader, &stored).find_renamed(&reread, &omitted);
    if let Ok(Some(Renamed { ignored: name, missing })) = renamed {
        let problem =
            format!("has the field `{name}`, which this release ignores, and lacks `{missing}`");
        return Some(Loss { problem, stored_name: name });
    }

    let name = lost_variant(reader, &stored, &reread)?;
    let problem = format!("has `{name}`, which this release reads like any unknown variant");
    Some(Loss { problem, stored_name: name })
}

/// Two fields of one struct that may be the same field before and after a rename.
struct Renamed {
    /// The payload has this field, and the type ignores it.
    ignored: String,
    /// The type has this field, and the payload lacks it.
    missing: String,
}

/// The search has used up its probes, or could not encode a copy of the payload.
struct GaveUp;

/// One search for a renamed field in a stored payload.
struct FieldSearch<'a> {
    reader: Reader,
    stored: &'a PayloadTree,
    /// The remaining budget of probes. The range serves as a counter: each probe calls `next` on it.
    probes_left: Range<usize>,
    /// For each suspect, the remaining budget of places to probe, counted in the same way.
    locations_left: BTreeMap<Field<'a>, Range<usize>>,
    /// The first ignored field that is not blank, whether or not its struct also lacks a field.
    first_ignored: Option<String>,
}

impl<'a> FieldSearch<'a> {
    fn new(reader: Reader, stored: &'a PayloadTree) -> Self {
        Self {
            reader,
            stored,
            probes_left: 0..PROBES_MAX,
            locations_left: BTreeMap::new(),
            first_ignored: None,
        }
    }

    /// Finds the first stored struct that has an ignored field, and lacks another field.
    ///
    /// `reread` is the payload as the type has encoded it again. `omitted` has the fields that `skip_serializing_if`
    /// has left out of `reread`.
    fn find_renamed(
        &mut self,
        reread: &PayloadTree,
        omitted: &BTreeSet<&'static str>,
    ) -> Result<Option<Renamed>, GaveUp> {
        let reread_structs = structs(reread);
        let stored_structs = structs(self.stored);
        for same_path in stored_structs.chunk_by(|one, other| one.path == other.path) {
            // If the type writes no struct at this path, there is nothing to compare with.
            let Some(written) = names_at(&reread_structs, &same_path[0].path) else { continue };

            for stored in same_path {
                let Some(ignored) = self.find_ignored(stored, &written)? else { continue };
                if ignored.content == Content::Set {
                    self.first_ignored.get_or_insert_with(|| ignored.name.to_owned());
                }
                if let Some(missing) = self.find_missing(stored, &written, omitted)? {
                    let ignored = ignored.name.to_owned();
                    return Ok(Some(Renamed { ignored, missing: missing.to_owned() }));
                }
            }
        }
        Ok(None)
    }

    /// Finds a field of `stored` that is not null, and that the type ignores. `written` has the fields that the type
    /// writes at the same path.
    fn find_ignored(
        &mut self,
        stored: &Struct<'a>,
        written: &BTreeSet<&str>,
    ) -> Result<Option<Field<'a>>, GaveUp> {
        let is_suspect =
            |field: &&Field<'_>| field.content != Content::Null && !written.contains(field.name);
        let mut suspects: Vec<_> = stored.fields.iter().filter(is_suspect).collect();
        // Only one field is returned, so blank fields go last: they must not hide a field that is set.
        suspects.sort_by_key(|field| field.content == Content::Blank);

        for &suspect in suspects {
            let locations_left = self.locations_left.entry(suspect).or_insert(0..LOCATIONS_MAX);
            if locations_left.next().is_none() {
                continue;
            }
            // The copy has the field twice. If it still decodes, the type does not know the field.
            if self.error_with(stored, &[suspect.name])?.is_none() {
                return Ok(Some(suspect));
            }
        }
        Ok(None)
    }

    /// Finds a field that the type of `stored` has, and that `stored` lacks. The candidates are the `written` and the
    /// `omitted` fields.
    fn find_missing<'n>(
        &mut self,
        stored: &Struct<'a>,
        written: &BTreeSet<&'n str>,
        omitted: &BTreeSet<&'n str>,
    ) -> Result<Option<&'n str>, GaveUp> {
        let stored_names: BTreeSet<_> = stored.fields.iter().map(|field| field.name).collect();
        for &name in written.iter().chain(omitted) {
            if stored_names.contains(name) {
                continue;
            }
            // Skip a candidate that belongs to another struct or variant. The type does not know such a field here, so
            // the copy decodes even with the field added twice.
            if self.error_with(stored, &[name, name])?.is_none() {
                continue;
            }
            // Now add the field only once. If that is already a duplicate, the payload has the field under an alias, so
            // it is not missing.
            let error = self.error_with(stored, &[name])?;
            if !error.is_some_and(|error| error.contains("duplicate field")) {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Makes one probe: decodes a copy of the payload in which the struct `stored` also has the `added` fields. Returns
    /// the error of the decoder; `None` if the copy decodes.
    fn error_with(
        &mut self,
        stored: &Struct<'_>,
        added: &[&str],
    ) -> Result<Option<String>, GaveUp> {
        self.probes_left.next().ok_or(GaveUp)?;
        let copy = self.stored.with_fields(&stored.location, added).ok_or(GaveUp)?;
        Ok((self.reader)(&copy).err())
    }
}

/// A struct in a payload. A map looks the same there, so it counts as a struct too.
struct Struct<'a> {
    path: Path<'a>,
    fields: Vec<Field<'a>>,
    location: Location,
}

/// A field of a struct in a payload.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Field<'a> {
    name: &'a str,
    content: Content,
}

/// Whether a field holds a value that would be missed if it were lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    Null,
    /// False or empty. A newly added field has such a value until the program sets it.
    Blank,
    /// Any other value. Zero counts as set: `Some(0)` is encoded as zero, and a limit of zero is the opposite of no
    /// limit.
    Set,
}

impl Content {
    fn of(value: &Value) -> Self {
        if value.is_nil() {
            return Self::Null;
        }
        let is_blank = value.as_bool() == Some(false)
            || value.as_slice().is_some_and(<[u8]>::is_empty)
            || value.as_array().is_some_and(Vec::is_empty)
            || value.as_map().is_some_and(Vec::is_empty);
        if is_blank { Self::Blank } else { Self::Set }
    }
}

/// The structs in `tree`, sorted by path and fields. If several structs have the same path and the same fields, only
/// one of them is returned.
fn structs(tree: &PayloadTree) -> Vec<Struct<'_>> {
    let locations = tree.parts(Value::is_map).into_iter().map(|part| {
        let entries = part.value.as_map().into_iter().flatten();
        let fields = entries.filter_map(|(key, value)| {
            Some(Field { name: key.as_str()?, content: Content::of(value) })
        });
        ((part.path, fields.collect::<Vec<_>>()), part.location)
    });
    let distinct = BTreeMap::from_iter(locations).into_iter();
    distinct.map(|((path, fields), location)| Struct { path, fields, location }).collect()
}

/// The names of the fields of all structs at `path`; `None` if there is no struct. `structs` must be sorted by path.
fn names_at<'a>(structs: &[Struct<'a>], path: &[&str]) -> Option<BTreeSet<&'a str>> {
    let start = structs.partition_point(|other| other.path[..] < *path);
    let end = structs.partition_point(|other| other.path[..] <= *path);
    if start == end {
        return None;
    }
    let fields = structs[start..end].iter().flat_map(|at_path| &at_path.fields);
    Some(fields.map(|field| field.name).collect())
}
