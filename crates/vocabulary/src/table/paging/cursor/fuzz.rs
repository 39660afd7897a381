use catga_fuzz::Choices;

use super::Cursor;
use crate::{CursorCipher, HashKey, SqlValue};

fn any_value(choices: &mut Choices<'_>) -> SqlValue {
    match choices.below(5) {
        0 => SqlValue::Null,
        1 => SqlValue::Integer(choices.number() as i64),
        2 => SqlValue::Real(choices.number() as f64 / 7.0),
        3 => SqlValue::Text(choices.text(12)),
        _ => SqlValue::Blob(choices.bytes(12).to_vec()),
    }
}

#[test]
fn a_cursor_is_decoded_only_unchanged_and_in_its_list() {
    catga_fuzz::target!(10_000, 192, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let list = choices.number();
        let len = 1 + choices.below(3);
        let values = (0..len).map(|_| any_value(&mut choices)).collect();
        let cursor = Cursor { sorts_null_last: choices.flip(), values };
        let cipher = CursorCipher::new(HashKey([1, 2]));
        let text = cursor.encode(&cipher, list);
        assert_eq!(Cursor::decode(&text, &cipher, list, len), Some(cursor));
        assert_eq!(Cursor::decode(&text, &cipher, list ^ 1, len), None);
        assert_eq!(Cursor::decode(&text, &cipher, list, len - 1), None);

        let mut changed = hex::decode(&text).expect("hexadecimal");
        choices.change(&mut changed);
        let changed_text = hex::encode(&changed);
        assert_eq!(
            Cursor::decode(&changed_text, &cipher, list, len).is_some(),
            changed_text == text
        );

        // Another release may write other content with the same secret.
        let mut content = cipher.decrypt(&text).expect("unchanged");
        choices.change(&mut content);
        let other = Cursor::decode(&cipher.encrypt(content), &cipher, list, len);
        assert!(other.is_none_or(|other| other.values.len() == len));
    });
}
