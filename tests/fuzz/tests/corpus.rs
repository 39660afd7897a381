//! A target runs on every file of its corpus, and on random inputs.

use std::sync::Mutex;

static SEEN: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

#[test]
fn the_corpus_is_run() {
    // The file is longer than random inputs may be.
    catga_fuzz::target!(0, 4, |input: &[u8]| {
        SEEN.lock().expect("not poisoned").push(input.to_vec());
    });
    assert_eq!(*SEEN.lock().expect("not poisoned"), [b"an input of the corpus"]);
}

static LENGTHS: Mutex<Vec<usize>> = Mutex::new(Vec::new());

#[test]
fn random_inputs_have_any_length_up_to_the_bound() {
    catga_fuzz::target!(400, 1000, |input: &[u8]| {
        LENGTHS.lock().expect("not poisoned").push(input.len());
    });
    let lengths = LENGTHS.lock().expect("not poisoned");
    for part in [0..250, 250..500, 500..750, 750..1001] {
        let count = lengths.iter().filter(|length| part.contains(*length)).count();
        assert!(count > 40, "{count} of {part:?}");
    }
    assert!(lengths.iter().all(|length| *length <= 1000));
}
