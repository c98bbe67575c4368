//! Shortens long values for display.

/// Omits the middle of `value` if it has more than 40 characters. The end of a list is usually its most informative part.
pub fn abbreviate(value: String) -> String {
    const HEAD_CHARS: usize = 10;
    const TAIL_CHARS: usize = 27;
    let characters: Vec<char> = value.chars().collect();
    if characters.len() <= HEAD_CHARS + "...".len() + TAIL_CHARS {
        return value;
    }

    let head: String = characters[..HEAD_CHARS].iter().collect();
    let tail: String = characters[characters.len() - TAIL_CHARS..].iter().collect();
    format!("{head}...{tail}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_value_keeps_its_start_and_end() {
        assert_eq!(abbreviate("é".repeat(40)), "é".repeat(40));
        assert_eq!(
            abbreviate(format!("<{}>", "é".repeat(39))),
            format!("<{}...{}>", "é".repeat(9), "é".repeat(26))
        );
    }
}
