use catga_fuzz::Choices;

use super::{certificates_in, private_key_in};

#[test]
fn blocks_are_read_the_same_however_they_were_saved() {
    catga_fuzz::target!(10_000, 64, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut saved = Vec::new();
        let blocks = [("CERTIFICATE", "AQID"), ("PRIVATE KEY", "BAUG"), ("CERTIFICATE", "BwgJ")];
        for (label, content) in blocks {
            let text: [&[u8]; 3] = [b"", b"subject=CN = a\n", b"caf\xe9\r\n"];
            saved.extend(choices.one_of(&text).iter());
            let mark = *choices.one_of(&["", "\u{feff}"]);
            let end = *choices.one_of(&["\n", "\r\n", "\r", " \n", "\n\n\t"]);
            let block =
                format!("{mark}-----BEGIN {label}-----\n{content}\n-----END {label}-----\n");
            saved.extend(block.replace('\n', end).bytes());
        }
        let expected = vec![vec![1, 2, 3].into(), vec![7, 8, 9].into()];
        assert_eq!(certificates_in(&saved, "file"), Ok(expected));
        assert_eq!(private_key_in(&saved, "file").expect("a key").secret_der(), [4, 5, 6]);
        choices.change(&mut saved);
        let errors = [certificates_in(&saved, "file").err(), private_key_in(&saved, "file").err()];
        for error in errors.into_iter().flatten() {
            assert!(error.starts_with("file ") && !error.contains("BAUG"), "{error}");
        }
    });
}
