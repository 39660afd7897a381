//! Fuzzes the decoding of a stored proof.

use prost::Message;

use super::Proof;

#[test]
fn a_proof_that_is_read_is_written_back_unchanged() {
    catga_fuzz::target!(2_000, 256, |input: &[u8]| {
        if let Ok(proof) = Proof::decode(input) {
            assert_eq!(Proof::decode(&*proof.encode_to_vec()), Ok(proof));
        }
    });
}
