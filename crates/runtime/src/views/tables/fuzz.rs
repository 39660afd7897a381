use prost::Message;

use super::dead_letters::{DeadLetters, Part};

#[test]
fn stored_dead_letters_of_a_table_are_listed_and_written_back_unchanged() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        if let Ok(part) = Part::decode(input) {
            let letters = DeadLetters::join(part.clone(), Part::default());
            assert_eq!(letters.list(7).len(), letters.counts().0);
            assert_eq!(letters.finding("sales").is_some(), letters.counts().0 > 0);
            assert_eq!(Part::decode(&*part.encode_to_vec()), Ok(part));
        }
    });
}
