//! Reads the arrays of a result.

#[cfg(test)]
mod fuzz;

use std::error::Error;

use catga_vocabulary::SqlValue;

type ReadResult<T> = Result<T, Box<dyn Error + Sync + Send>>;

/// `MAXDIM` of PostgreSQL.
const DIMENSIONS_MAX: usize = 6;

const INVALID: &str = "is not a valid array";

/// Reads an array as a list. An array with several dimensions is a list of lists.
///
/// Its format is in `array_send` of PostgreSQL: the number of dimensions, flags, the type of the items, the length and
/// the first index of each dimension, and the items. An item is its length and its bytes, or -1 for null.
///
/// # Errors
/// When the array is invalid, or `read_item` fails.
pub(crate) fn read(
    mut raw: &[u8],
    read_item: &dyn Fn(&[u8]) -> ReadResult<SqlValue>,
) -> ReadResult<SqlValue> {
    let dimensions = number(&mut raw)? as usize;
    let _flags = number(&mut raw)?;
    let _item_type = number(&mut raw)?;
    if dimensions > DIMENSIONS_MAX {
        return Err(INVALID.into());
    }
    let mut lengths = Vec::new();
    for _ in 0..dimensions {
        lengths.push(number(&mut raw)?);
        let _first_index = number(&mut raw)?;
    }
    if lengths.is_empty() || lengths.contains(&0) {
        return Ok(SqlValue::List(Vec::new()));
    }
    let list = read_dimension(&mut raw, &lengths, read_item)?;
    if raw.is_empty() { Ok(list) } else { Err(INVALID.into()) }
}

/// Reads a list whose dimensions have these `lengths`, or one item if there is no dimension left.
fn read_dimension(
    raw: &mut &[u8],
    lengths: &[u32],
    read_item: &dyn Fn(&[u8]) -> ReadResult<SqlValue>,
) -> ReadResult<SqlValue> {
    if let [length, inner @ ..] = lengths {
        let items = (0..*length).map(|_| read_dimension(raw, inner, read_item));
        return items.collect::<ReadResult<_>>().map(SqlValue::List);
    }
    match number(raw)? {
        u32::MAX => Ok(SqlValue::Null),
        length => read_item(raw.split_off(..length as usize).ok_or(INVALID)?),
    }
}

fn number(raw: &mut &[u8]) -> ReadResult<u32> {
    Ok(u32::from_be_bytes(raw.split_off(..4).ok_or(INVALID)?.try_into()?))
}
