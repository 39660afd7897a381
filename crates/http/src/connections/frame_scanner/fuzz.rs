use catga_fuzz::Choices;

use super::FrameScanner;

#[test]
fn a_head_is_open_from_its_first_frame_to_the_end_of_its_last() {
    catga_fuzz::target!(3_000, 128, |input: &[u8]| {
        let mut any = FrameScanner::new();
        any.scan(&[0; 24]);
        any.scan(input);

        let (mut choices, mut scanner) = (Choices::new(input), FrameScanner::new());
        scanner.scan(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
        let mut number = 0;
        // The type and the flags of frames: first SETTINGS, and then DATA, PING or the fields of a request.
        let mut frames: &[(u8, u8)] = &[(4, 0)];
        while !choices.is_over() {
            let is_head = !matches!(frames[0].0, 0 | 6);
            let mut bytes = Vec::new();
            for &(kind, flags) in frames {
                let length = choices.below(600);
                bytes.extend(&(length as u32).to_be_bytes()[1..]);
                bytes.extend([kind, flags, 0, 0, 0, 1]);
                bytes.resize(bytes.len() + length, choices.byte());
            }
            let (early, late) = bytes.split_at(choices.below(bytes.len()));
            scanner.scan(early);
            let has_begun = is_head && (number == 0 || early.len() >= 9);
            assert_eq!(scanner.open_head(), has_begun.then_some(number));
            scanner.scan(late);
            assert_eq!(scanner.open_head(), None);
            number += u64::from(is_head);
            let all: [&[_]; 4] = [&[(0, 4)], &[(6, 0)], &[(1, 5)], &[(1, 1), (9, 0), (9, 4)]];
            frames = all[choices.below(all.len())];
        }
    });
}
