#[cfg(test)]
mod fuzz;

use std::error::Error;

use catga_vocabulary::SqlValue;

use crate::tables::value_error::{ValueError, cast};

const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xc000;
const INFINITY: u16 = 0xd000;
const NEGATIVE_INFINITY: u16 = 0xf000;

/// Reads a `numeric`, such as the sum of a `bigint` column: a whole number as an integer, and any other as the nearest
/// `f64`.
///
/// Its format is in `numeric_send` of PostgreSQL: the number of digits, the weight of the first one, the sign, the
/// digits after the point to show, and the digits, which are of base 10,000.
///
/// # Errors
/// When it is a whole number outside the range of an `i64`.
pub(crate) fn read(raw: &[u8]) -> Result<SqlValue, Box<dyn Error + Sync + Send>> {
    let words: Vec<u16> = raw.as_chunks().0.iter().copied().map(u16::from_be_bytes).collect();
    let [count, weight, sign, _scale, digits @ ..] = &*words else {
        return Err("is not a number".into());
    };
    match *sign {
        NAN => return Ok(SqlValue::Real(f64::NAN)),
        INFINITY => return Ok(SqlValue::Real(f64::INFINITY)),
        NEGATIVE_INFINITY => return Ok(SqlValue::Real(f64::NEG_INFINITY)),
        _ => {}
    }
    let weight = i32::from(*weight as i16);
    // Zeros at the end are not stored, so a number with digits after the point has more than `weight + 1`.
    let is_whole = i32::from(*count) <= weight + 1;
    if !is_whole {
        let sign = if *sign == NEGATIVE { "-" } else { "" };
        let mut text = format!("{sign}0.");
        digits.iter().for_each(|digit| text.push_str(&format!("{digit:04}")));
        let exponent = 4 * (weight + 1);
        return Ok(SqlValue::Real(format!("{text}e{exponent}").parse()?));
    }
    let mut value = Some(0i64);
    for place in 0..=weight {
        let digit = digits.get(place as usize).copied().unwrap_or_default();
        let digit = if *sign == NEGATIVE { -i64::from(digit) } else { digit.into() };
        value = value.and_then(|value| value.checked_mul(10_000)?.checked_add(digit));
    }
    value.map(SqlValue::Integer).ok_or_else(|| {
        cast::<ValueError>("has a whole number with more digits than an `i64`").into()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numeric(weight: i16, sign: u16, digits: &[u16]) -> Result<SqlValue, String> {
        let head = [digits.len() as u16, weight as u16, sign, 0];
        let raw: Vec<u8> = head.iter().chain(digits).flat_map(|word| word.to_be_bytes()).collect();
        read(&raw).map_err(|error| error.to_string())
    }

    #[test]
    fn whole_numbers_are_integers_and_others_the_nearest_float() {
        assert_eq!(numeric(0, 0, &[]), Ok(SqlValue::Integer(0)));
        assert_eq!(numeric(1, 0, &[12, 3456]), Ok(SqlValue::Integer(123_456)));
        assert_eq!(numeric(2, NEGATIVE, &[7]), Ok(SqlValue::Integer(-700_000_000)));
        assert_eq!(numeric(0, 0, &[2, 5000]), Ok(SqlValue::Real(2.5)));
        assert_eq!(numeric(-2, NEGATIVE, &[1]), Ok(SqlValue::Real(-0.00000001)));
        let max = [922, 3372, 368, 5477, 5807];
        assert_eq!(numeric(4, 0, &max), Ok(SqlValue::Integer(i64::MAX)));
        let min = [922, 3372, 368, 5477, 5808];
        assert_eq!(numeric(4, NEGATIVE, &min), Ok(SqlValue::Integer(i64::MIN)));
        let above = numeric(4, 0, &min).expect_err("an `i64` ends before it");
        assert!(above.contains("cast it"), "{above}");
    }
}
