//! Writes numbers into the keys of records, at a fraction of the cost of `format!`.

/// Appends `number` in hexadecimal, with zeros before it up to `width` digits.
pub(crate) fn push_hex(text: &mut String, number: u64, width: u32) {
    for digit in (0..width.max(number.max(1).ilog2() / 4 + 1)).rev() {
        text.push(char::from(b"0123456789abcdef"[(number >> (4 * digit)) as usize & 15]));
    }
}
