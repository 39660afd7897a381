use catga_fuzz::Choices;
use catga_vocabulary::SqlValue;

use super::read;

/// Appends the items of an array with these `lengths` to `raw`, and returns them.
fn write_items(raw: &mut Vec<u8>, lengths: &[u32], choices: &mut Choices<'_>) -> SqlValue {
    if let [length, inner @ ..] = lengths {
        return SqlValue::List((0..*length).map(|_| write_items(raw, inner, choices)).collect());
    }
    if choices.flip() {
        raw.extend((-1_i32).to_be_bytes());
        return SqlValue::Null;
    }
    let item = choices.bytes(6);
    raw.extend((item.len() as u32).to_be_bytes());
    raw.extend(item);
    SqlValue::Blob(item.to_vec())
}

#[test]
fn an_array_is_read_as_it_was_sent_or_rejected() {
    catga_fuzz::target!(10_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let lengths: Vec<_> = (0..=choices.below(3)).map(|_| 1 + choices.below(3) as u32).collect();
        let mut head = vec![lengths.len() as u32, 1, 17];
        head.extend(lengths.iter().flat_map(|length| [*length, 1]));
        let mut raw: Vec<u8> = head.into_iter().flat_map(u32::to_be_bytes).collect();
        let list = write_items(&mut raw, &lengths, &mut choices);

        let read = |raw: &[u8]| read(raw, &|item| Ok(SqlValue::Blob(item.to_vec()))).ok();
        assert_eq!(read(&raw), Some(list));
        assert_eq!(read(&raw[..choices.below(raw.len())]), None);
        choices.change(&mut raw);
        read(&raw);
    });
}
