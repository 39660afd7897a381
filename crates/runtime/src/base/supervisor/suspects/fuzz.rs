//! Fuzzes the decoder of notes with arbitrary bytes, and with notes in which one bit is flipped.

use super::note::Note;

#[test]
fn only_intact_notes_of_attempts_are_read() {
    catga_fuzz::target!(2000, 128, |input: &[u8]| {
        assert!(Note::decode_all(input).count() <= input.len() / Note::LEN);
        let mut choices = catga_fuzz::Choices::new(input);
        let mut number = || u16::from_le_bytes([choices.byte(), choices.byte()]);
        let note = Note { item: u64::from(number()) << 24, crashes: number(), starts: number() };
        let mut file = [[0; Note::LEN], note.encode()].concat();
        assert_eq!(Note::decode_all(&file).collect::<Vec<_>>(), [note]);
        file[Note::LEN + usize::from(number()) % Note::LEN] ^= 1 << (number() % 8);
        assert_eq!(Note::decode_all(&file).count(), 0);
    });
}
