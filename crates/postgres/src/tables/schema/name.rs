use catga_vocabulary::{TablePlace, payload_hash};

/// PostgreSQL truncates names at 63 bytes (`NAMEDATALEN`), so longer ones could collide. The version and the
/// incarnation take up to 28 of these bytes.
const TABLE_MAX: usize = 35;

/// The most bytes of a name in PostgreSQL. Only the schema of a rebuild can have more.
pub(super) const NAME_MAX: usize = 63;

/// The hash that ends a shortened name: 8 digits after an underscore.
const HASH_LENGTH: usize = 9;

/// The schema of a table, such as `sales_2_7` for version 2 and the incarnation 7 of the journal. Its first rebuild
/// is `sales_2_7_r1`.
pub(crate) fn schema_name(place: &TablePlace) -> String {
    let suffix = if place.rebuild == 0 { String::new() } else { format!("_r{}", place.rebuild) };
    format!("{}_{}_{:x}{suffix}", prefix(place.name), place.version, place.incarnation)
}

/// The schema whose views show the version in use, such as `current_sales`.
pub(super) fn current_name(place: &TablePlace) -> String {
    format!("current_{}", prefix(place.name))
}

/// The place of `schema`, if that belongs to the same table as `own`.
pub(super) fn parse(own: &TablePlace, schema: &str) -> Option<TablePlace> {
    let (version, rest) =
        schema.strip_prefix(&*prefix(own.name))?.strip_prefix('_')?.split_once('_')?;
    let (incarnation, rebuild) = rest.split_once("_r").unwrap_or((rest, "0"));
    let mut place = own.clone();
    place.version = version.parse().ok()?;
    place.incarnation = u64::from_str_radix(incarnation, 16).ok()?;
    place.rebuild = rebuild.parse().ok()?;
    Some(place)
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

    fn parse(table: &'static str, schema: &str) -> Option<(u32, u64)> {
        let place = super::parse(&TablePlace::new(table, 1, 1, ""), schema)?;
        Some((place.version, place.incarnation))
    }

    #[test]
    fn a_rebuild_has_a_schema_of_its_own() {
        let mut place = TablePlace::new("a_1", 2, 7, "");
        place.rebuild = 3;
        assert_eq!(schema_name(&place), "a_1_2_7_r3");
        assert_eq!(super::parse(&place, "a_1_2_7_r3").map(|found| found.rebuild), Some(3));
        assert_eq!(parse("a", "a_1_2_7_r3"), None, "the schema of another table");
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
