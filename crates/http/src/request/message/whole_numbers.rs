//! For JSON Schema `2.0` and `2e3` are integers, and for serde they are not. Clients in Python write them.

#[cfg(test)]
mod fuzz;

use serde::de::IgnoredAny;

/// Those of a `u64`. It bounds how much longer a body gets.
const DIGITS_MAX: usize = 20;

/// The JSON with each whole number as an integer; none if that changes nothing.
#[cold]
pub(super) fn as_integers(json: &[u8]) -> Option<Vec<u8>> {
    serde_json::from_slice::<IgnoredAny>(json).ok()?;
    let mut written = Vec::with_capacity(json.len());
    let mut rest = json;
    while let [first, ..] = rest {
        let length = match first {
            b'"' => length_of_string(rest),
            b'-' | b'0'..=b'9' => {
                rest.iter().take_while(|byte| b"+-.0123456789eE".contains(byte)).count()
            }
            _ => 1,
        };
        let token;
        (token, rest) = rest.split_at(length);
        match integer(token) {
            // With blanks, so that an error has the column of the client's text.
            Some(integer) => written.extend(format!("{integer:>length$}").bytes()),
            None => written.extend(token),
        }
    }
    (written != json).then_some(written)
}

/// With its quotes.
fn length_of_string(json: &[u8]) -> usize {
    let mut is_escaped = true;
    let is_end = |byte: &u8| {
        let is_end = *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_end
    };
    json.iter().position(is_end).map_or(json.len(), |end| end + 1)
}

/// Works on the digits, since an `f64` would round them.
fn integer(token: &[u8]) -> Option<String> {
    let text = str::from_utf8(token).ok()?;
    let (sign, number) = text.strip_prefix('-').map_or(("", text), |number| ("-", number));
    if !number.starts_with(|first: char| first.is_ascii_digit())
        || !number.contains(['.', 'e', 'E'])
    {
        return None;
    }
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let all = format!("{whole}{fraction}");
    let digits = all.trim_matches('0');
    if digits.is_empty() {
        return Some("0".to_owned());
    }
    let trailing = all.len() - all.trim_end_matches('0').len();
    let zeros = trailing.checked_add_signed(exponent.parse().ok()?)?.checked_sub(fraction.len())?;
    (zeros <= DIGITS_MAX.checked_sub(digits.len())?)
        .then(|| format!("{sign}{digits}{}", "0".repeat(zeros)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_numbers_outside_of_strings_change() {
        let json = br#"[2.0,-1.5e1,100e-2,-0.0,9007199254740993.0,2.5,1e20,"\"2.0",true]"#;
        let written = String::from_utf8(as_integers(json).expect("it changes")).expect("UTF-8");
        let expected = r#"[2,-15,1,0,9007199254740993,2.5,1e20,"\"2.0",true]"#;
        assert_eq!(written.replace(' ', ""), expected);
        assert_eq!((as_integers(b"[2, 2.5]"), as_integers(b"[02.0]")), (None, None));
    }
}
