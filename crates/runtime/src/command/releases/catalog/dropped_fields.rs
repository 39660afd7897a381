//! Tells a removed field of an answer from a renamed one.
//!
//! No caller of a release asks for a field that its reply lacks, so a reply may lose a field. If the stored replies have
//! `currency` and the release has `unit` instead, that looks like a rename. It is none if some release has dropped
//! `currency` without adding a field, before or after `unit` came.

use catga_vocabulary::{Difference, DifferenceKind, Schema};

use super::stored::{StoredCatalog, StoredEntry};

/// What `reader` would misread of the answers of `entry`, without the fields that are only removed.
pub(super) fn answer_differences(
    reader: &Schema,
    entry: &StoredEntry,
    stored: &StoredCatalog,
) -> Vec<Difference> {
    let mut differences = reader.differences(&entry.shape);
    differences.retain(|difference| !is_removal(difference));
    if !differences.iter().any(is_rename) {
        return differences;
    }

    let is_alike = |other: &&StoredEntry| {
        other.kind == entry.kind && other.name == entry.name && other.version == entry.version
    };
    let alike = stored.entries.iter().filter(is_alike);
    let mut shapes: Vec<_> = alike.map(|other| other.shape.clone()).collect();
    // A removal before `entry` does not count, since the field has come back.
    let first_later =
        shapes.iter().position(|shape| *shape == entry.shape).map_or(shapes.len(), |own| own + 1);
    shapes.push(reader.shape());
    let mut removals = Vec::new();
    for (index, later) in shapes.iter().enumerate().skip(first_later) {
        for earlier in &shapes[..index] {
            removals.extend(later.differences(earlier, &[]).into_iter().filter(is_removal));
        }
    }
    let is_removed = |path: &str| removals.iter().any(|removal| removal.path == path);
    differences.retain(|difference| !(is_rename(difference) && is_removed(&difference.path)));
    differences
}

fn is_removal(difference: &Difference) -> bool {
    difference.kind == DifferenceKind::FieldGone && difference.new_name.is_none()
}

fn is_rename(difference: &Difference) -> bool {
    matches!(difference.kind, DifferenceKind::FieldGone | DifferenceKind::FieldRenamed)
}
