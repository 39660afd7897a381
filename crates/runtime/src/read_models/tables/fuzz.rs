//! Fuzzes the decoding of a table's stored dead letters.

use prost::Message;

use super::dead_letters::{DeadLetters, StoredPart};

#[test]
fn stored_dead_letters_of_a_table_are_listed_and_written_back_unchanged() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        if let Ok(part) = StoredPart::decode(input) {
            let letters = DeadLetters::join(part.clone(), StoredPart::default());
            assert_eq!(letters.list("sales", 7).len(), letters.counts().failed);
            assert_eq!(letters.finding("sales").is_some(), letters.counts().failed > 0);
            assert_eq!(StoredPart::decode(&*part.encode_to_vec()), Ok(part));
        }
    });
}
