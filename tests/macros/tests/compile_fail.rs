//! Checks the compiler's messages for common mistakes.
//!
//! `TRYBUILD=overwrite cargo test -p catga-macro-tests --test compile_fail` updates the expected
//! messages. They belong to the compiler version in `rust-version`.

#[test]
fn mistakes_have_the_expected_messages() {
    let cases = trybuild::TestCases::new();
    // With a case that must pass, trybuild would build each case, and not check all at once.
    cases.compile_fail("tests/ui/fail/*.rs");
}
