use catga_core::{TablePlace, payload_hash};

/// PostgreSQL truncates names at 63 bytes (`NAMEDATALEN`), so longer ones could collide. The version and the
/// incarnation take up to 28 of these bytes.
const TABLE_MAX: usize = 35;

/// The hash that ends a shortened name: 8 digits after an underscore.
const HASH_LENGTH: usize = 9;

/// The schema of a table, such as `sales_2_7` for version 2 and the incarnation 7 of the journal.
pub(crate) fn schema_name(place: &TablePlace) -> String {
    format!("{}_{}_{:x}", prefix(place.name), place.version, place.incarnation)
}

/// The schema whose views show the version in use, such as `current_sales`.
pub(super) fn current_name(place: &TablePlace) -> String {
    format!("current_{}", prefix(place.name))
}

/// The version and the incarnation of a schema, if it belongs to `table`.
pub(super) fn parse(table: &str, schema: &str) -> Option<(u32, u64)> {
    let (version, incarnation) =
        schema.strip_prefix(&*prefix(table))?.strip_prefix('_')?.split_once('_')?;
    Some((version.parse().ok()?, u64::from_str_radix(incarnation, 16).ok()?))
}

/// The name of a table, or its beginning and a hash.
fn prefix(table: &str) -> String {
    if table.len() <= TABLE_MAX {
        return table.to_owned();
    }
    // Names of tables are ASCII.
    let beginning = table.get(..TABLE_MAX - HASH_LENGTH).unwrap_or_default();
    format!("{beginning}_{:08x}", payload_hash(table.as_bytes()) as u32)
}

/// Quotes `text` as a literal with `'`, or as an identifier with `"`.
pub(crate) fn quoted(text: &str, quote: char) -> String {
    let doubled = text.replace(quote, &format!("{quote}{quote}"));
    format!("{quote}{doubled}{quote}")
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: &str = "sales-of-all-articles-in-all-shops-of-the-north";

    fn name(table: &'static str, version: u32, incarnation: u64) -> String {
        schema_name(&TablePlace::new(table, version, incarnation, ""))
    }

    #[test]
    fn each_table_version_and_incarnation_has_a_name_that_fits() {
        assert_eq!(name("sales", 2, 7), "sales_2_7");
        for table in ["sales", "a_1", LONG, "sales-of-all-articles-in-all-shops-of-the-south"] {
            let name = name(table, u32::MAX, u64::MAX);
            assert!(name.len() <= 63, "{name}");
            assert_eq!(parse(table, &name), Some((u32::MAX, u64::MAX)));
        }
        let south = "sales-of-all-articles-in-all-shops-of-the-south";
        assert_eq!(parse(south, &name(LONG, 1, 1)), None);
        assert_eq!(parse("a", &name("a_1", 2, 7)), None, "the schema of another table");
        assert_eq!(parse("sales", "sales_archive_7"), None);
    }

    #[test]
    fn quotes_within_a_text_are_doubled() {
        assert_eq!(quoted("it's", '\''), "'it''s'");
        assert_eq!(quoted("a\"b", '"'), "\"a\"\"b\"");
    }
}
