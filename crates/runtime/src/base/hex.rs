//! Formats numbers in hexadecimal, for example for record keys, at a fraction of the cost of `format!`.

/// Appends `number` to `text` in lowercase hexadecimal, padded with leading zeros to at least `width` digits.
pub(crate) fn push_hex(text: &mut String, number: u64, width: u32) {
    // `ilog2` panics for zero, which needs one digit.
    let needed_digits = number.max(1).ilog2() / 4 + 1;
    for place in (0..width.max(needed_digits)).rev() {
        let digit = (number >> (4 * place)) as usize & 15;
        text.push(char::from(b"0123456789abcdef"[digit]));
    }
}
