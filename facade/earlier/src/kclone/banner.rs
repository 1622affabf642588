//! The banner of `up`: two words in block letters, printed line by line on a terminal and at once
//! elsewhere.

use std::io::IsTerminal as _;
use std::time::Duration;
use steersman_cli::out;

/// Delay between two lines.
const LINE_INTERVAL: Duration = Duration::from_millis(80);
/// The product's name and the team's label.
const WORDS: [&str; 2] = ["KCLONE", "STEER"];

/// Returns a letter as five by five dots: one number per row, the highest bit on the left.
fn dots(letter: char) -> [u8; 5] {
    match letter {
        'C' => [0b01111, 0b10000, 0b10000, 0b10000, 0b01111],
        'E' => [0b11111, 0b10000, 0b11110, 0b10000, 0b11111],
        'K' => [0b10001, 0b10010, 0b11100, 0b10010, 0b10001],
        'L' => [0b10000, 0b10000, 0b10000, 0b10000, 0b11111],
        'N' => [0b10001, 0b11001, 0b10101, 0b10011, 0b10001],
        'O' => [0b01110, 0b10001, 0b10001, 0b10001, 0b01110],
        'R' => [0b11110, 0b10001, 0b11110, 0b10010, 0b10001],
        'S' => [0b01111, 0b10000, 0b01110, 0b00001, 0b11110],
        'T' => [0b11111, 0b00100, 0b00100, 0b00100, 0b00100],
        _ => [0; 5],
    }
}

/// Returns the lines of a word: each dot is two blocks wide and two lines high.
fn lines(word: &str) -> Vec<String> {
    let row = |row: usize| {
        let dot = |letter: char, bit: u8| if dots(letter)[row] >> bit & 1 == 1 { "██" } else { "  " };
        let letter = |letter: char| (0..5).rev().map(|bit| dot(letter, bit)).collect::<String>();
        word.chars().map(letter).collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    (0..5).flat_map(|at| [row(at), row(at)]).collect()
}

/// Returns the whole banner: 22 lines.
fn banner() -> Vec<String> {
    let [name, label] = WORDS.map(lines);
    let blank = || std::iter::once(String::new());
    name.into_iter().chain(blank()).chain(label).chain(blank()).collect()
}

/// Prints the banner.
///
/// # Errors
/// When standard output is closed.
pub(super) fn show() -> anyhow::Result<()> {
    let animated = std::io::stdout().is_terminal();
    for line in banner() {
        out::print(format!("{line}\n"))?;
        if animated {
            std::thread::sleep(LINE_INTERVAL);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_banner_has_22_lines_that_fit_a_terminal() {
        let banner = banner();
        assert_eq!(banner.len(), 22);
        assert!(banner.iter().all(|line| line.chars().count() <= 80));
        assert!(banner[0].starts_with("██      ██"), "{}", banner[0]);
        assert!(WORDS.iter().flat_map(|word| word.chars()).all(|letter| dots(letter) != [0; 5]));
    }
}
