use catga_fuzz::Choices;
use catga_vocabulary::SqlValue;

use super::{NEGATIVE, read};

#[test]
fn a_number_has_the_value_of_its_digits() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut digits: Vec<u16> =
            (0..choices.below(7)).map(|_| choices.below(10_000) as u16).collect();
        // PostgreSQL stores no zeros at the ends.
        while digits.last() == Some(&0) {
            digits.pop();
        }
        let first = digits.iter().position(|digit| *digit > 0).unwrap_or_default();
        digits.drain(..first);
        let weight = if digits.is_empty() { 0 } else { choices.below(10) as i16 - 3 };
        let is_negative = !digits.is_empty() && choices.below(2) == 1;

        let head = [digits.len() as u16, weight as u16, u16::from(is_negative) * NEGATIVE, 0];
        let mut raw: Vec<u8> =
            head.iter().chain(&digits).flat_map(|word| word.to_be_bytes()).collect();
        let sign = if is_negative { "-" } else { "" };
        let text: String = digits.iter().map(|digit| format!("{digit:04}")).collect();
        // The exponent of the last digit.
        let exponent = 4 * (i32::from(weight) + 1 - digits.len() as i32);
        let found = read(&raw).ok();
        if exponent < 0 {
            let expected: f64 = format!("{sign}{text}e{exponent}").parse().expect("a number");
            assert_eq!(found, Some(SqlValue::Real(expected)));
        } else {
            let zeros = "0".repeat(exponent as usize);
            let expected = format!("{sign}0{text}{zeros}").parse().ok().map(SqlValue::Integer);
            assert_eq!(found, expected);
        }
        choices.change(&mut raw);
        let _ = read(&raw);
    });
}
