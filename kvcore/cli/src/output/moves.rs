//! Formats the progress of replica moves.

use kvcore::api::MoveStatus;

use super::table;

/// One line with the number of moves and their total progress.
pub fn headline(moves: &[MoveStatus]) -> String {
    let sent = match sum(moves) {
        (0, 0) => String::new(),
        _ => format!(", {} sent", sent(moves)),
    };
    match moves.len() {
        0 => "no moves in progress\n".into(),
        1 => format!("1 move in progress{sent}\n"),
        count => format!("{count} moves in progress{sent}\n"),
    }
}

/// The moves with a progress bar each, then one for all of them; nothing if there are none.
pub fn table(moves: &[MoveStatus], columns: usize) -> String {
    if moves.is_empty() {
        return String::new();
    }
    let row = |name: String, from: &str, to: &str, moves: &[MoveStatus]| {
        [name, from.to_owned(), to.to_owned(), sent(moves)]
    };
    let end = |end: &Option<String>| end.clone().unwrap_or_else(|| "-".into());
    let each = moves.iter().map(|status| {
        let name = status.partition.to_string();
        row(name, &end(&status.from), &end(&status.to), std::slice::from_ref(status))
    });
    let rows = each.chain(std::iter::once(row("all".into(), "", "", moves)));
    let lines: Vec<_> = table::lines(["PARTITION", "FROM", "TO", "SENT"], rows).collect();
    let row_width = lines.iter().map(|line| line.chars().count()).max().unwrap_or_default();
    let bar_width = table::bar_width(columns, row_width + 2);
    let sums = moves.iter().map(|status| sum(std::slice::from_ref(status)));
    let bars = sums
        .chain(std::iter::once(sum(moves)))
        .map(|(sent, bytes)| table::progress(sent, bytes, bar_width));
    let bars = std::iter::once(String::new()).chain(bars);
    let lines = lines.iter().zip(bars);
    lines
        .map(|(line, bar)| (table::pad(line, row_width) + "  " + &bar).trim_end().to_owned() + "\n")
        .collect()
}

/// The bytes sent and the total bytes.
fn sum(moves: &[MoveStatus]) -> (u64, u64) {
    let sent = moves.iter().map(|status| status.sent).fold(0, u64::saturating_add);
    let bytes = moves.iter().map(|status| status.bytes).fold(0, u64::saturating_add);
    (sent, bytes)
}

fn sent(moves: &[MoveStatus]) -> String {
    let (sent, bytes) = sum(moves);
    match (sent, bytes) {
        // The partition is empty, or its leader, which reports the size, is unknown.
        (0, 0) => "-".into(),
        (sent, bytes) => format!("{} of {}", table::bytes(sent), table::bytes(bytes)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn moves() -> [MoveStatus; 3] {
        let a = Some("00abcdef01234567".to_owned());
        let b = Some("fedcba9876543210".to_owned());
        [
            MoveStatus {
                partition: 7,
                from: a.clone(),
                to: b.clone(),
                bytes: 8 * MIB,
                sent: 6 * MIB,
            },
            MoveStatus { partition: 19, from: None, to: b, bytes: 2 * MIB, sent: 0 },
            MoveStatus { partition: 300, from: a, to: None, bytes: 0, sent: 0 },
        ]
    }

    #[test]
    fn each_move_and_the_total_have_a_bar() {
        assert_eq!(
            table(&moves(), 80),
            "PARTITION  FROM              TO                SENT\n\
             7          00abcdef01234567  fedcba9876543210  6.0 MiB of 8.0 MiB   █████████░░░\n\
             19         -                 fedcba9876543210  0 B of 2.0 MiB       ░░░░░░░░░░░░\n\
             300        00abcdef01234567  -                 -                    ░░░░░░░░░░░░\n\
             all                                            6.0 MiB of 10.0 MiB  ███████▏░░░░\n"
        );
        let wide = table(&moves(), 200);
        let last = wide.lines().last().unwrap();
        assert!(last.ends_with(&("█".repeat(24) + &"░".repeat(16))), "{last}");
        assert_eq!(table(&[], 80), "");
    }

    #[test]
    fn the_headline_shows_total_progress() {
        assert_eq!(headline(&moves()), "3 moves in progress, 6.0 MiB of 10.0 MiB sent\n");
        assert_eq!(headline(&moves()[..1]), "1 move in progress, 6.0 MiB of 8.0 MiB sent\n");
        assert_eq!(headline(&moves()[2..]), "1 move in progress\n");
        assert_eq!(headline(&[]), "no moves in progress\n");
    }
}
