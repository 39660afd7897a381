//! Words the differences between a stored shape and a type as refusals, each with the line that mends it.

use catga_vocabulary::{Difference, DifferenceKind};

use super::Refusal;
use super::stored::{EntryKind, StoredEntry};

/// The kind of type that reads the stored values, which decides where a remedy is written.
#[derive(Clone, Copy, Debug)]
pub(super) enum Reader {
    Event,
    Past,
    Reply,
    Rejection,
}

pub(super) fn refusals_of(
    entry: &StoredEntry,
    reader: Reader,
    differences: Vec<Difference>,
) -> Vec<Refusal> {
    // A renamed field that is required is both gone and new. A default for the new one would be a wrong remedy.
    let is_new_name = |required: &Difference| {
        let (parent, field) = split(&required.path);
        let renames = |gone: &Difference| {
            split(&gone.path).0 == parent && gone.new_name.as_deref() == Some(field)
        };
        required.kind == DifferenceKind::FieldRequired && differences.iter().any(renames)
    };
    let distinct = differences.iter().filter(|difference| !is_new_name(difference));
    distinct.map(|difference| refusal_of(entry, reader, difference)).collect()
}

fn refusal_of(entry: &StoredEntry, reader: Reader, difference: &Difference) -> Refusal {
    let StoredEntry { name, version, .. } = entry;
    let Difference { path, kind, new_name } = difference;
    let values = match entry.kind {
        EntryKind::Reply => format!("the stored replies of `{name}` version {version}"),
        EntryKind::Rejection => format!("the stored rejections of `{name}` version {version}"),
        _ => format!("the stored events `{name}` version {version}"),
    };
    let convert = reader.conversion(name, *version);

    let (problem, remedy) = match kind {
        DifferenceKind::FieldGone | DifferenceKind::FieldRenamed => (
            format!("{values} have the field `{path}`, which this release would drop"),
            format!(
                "if it is renamed{}. If it is removed, add `{}`",
                renaming(path, new_name.as_deref()),
                reader.retiring(path)
            ),
        ),
        // The message names no new variant, since any of them may have a meaning of its own.
        DifferenceKind::VariantGone => (
            format!("{values} may have the variant `{path}`, which this release lacks"),
            format!(
                "if it is renamed{}. If no stored value that is still read has it, add `{}`",
                renaming(path, None),
                reader.retiring(path)
            ),
        ),
        DifferenceKind::FieldRequired => (
            format!("{values} may lack the field `{path}`, which this release requires"),
            format!("give it `#[serde(default)]`, or make it an `Option`. Or {convert}"),
        ),
        DifferenceKind::TypeChanged if path.is_empty() => (
            format!("{values} have another type: {}", entry.shape),
            format!("keep that type, or {convert}"),
        ),
        DifferenceKind::TypeChanged => (
            format!("{values} have another type in `{path}`"),
            format!("keep the former type, or {convert}"),
        ),
    };
    Refusal { name: name.clone(), problem, remedy }
}

/// Continues the words "if it is renamed".
fn renaming(path: &str, new_name: Option<&str>) -> String {
    let (_, former) = split(path);
    let to = new_name.map(|new_name| format!(" to `{new_name}`")).unwrap_or_default();
    format!("{to}, keep its stored name with `#[serde(rename = \"{former}\")]`")
}

/// Splits `lines.note` into `lines` and `note`.
fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('.').unwrap_or(("", path))
}

impl Reader {
    fn retiring(self, path: &str) -> String {
        let (attribute, option) = match self {
            Self::Event => ("event", "retired"),
            Self::Past => ("past", "retired"),
            Self::Reply => ("command", "retired_reply"),
            Self::Rejection => ("command", "retired_error"),
        };
        format!("#[{attribute}({option} = [\"{path}\"])]")
    }

    fn conversion(self, name: &str, version: u32) -> String {
        let past = format!("`#[past(name = \"{name}\", version = {version})]`");
        match self {
            Self::Event => {
                format!(
                    "raise the event's `version`, and keep the former type with {past} as its `past`"
                )
            }
            Self::Past => format!("let the type with {past} have the stored fields"),
            Self::Reply => format!(
                "raise the command's `version`, and keep the former reply with {past} as its `past_reply`"
            ),
            Self::Rejection => {
                "keep the stored variant as it was, and add a new one with a code of its own"
                    .to_owned()
            }
        }
    }
}
