//! Chart of figures in one row of characters, whose heights show the values.

/// Characters from zero to the maximum.
const BLOCKS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
const ASCII: [char; 8] = ['_', '.', ':', '-', '=', '+', '*', '#'];

/// Returns `cells` characters for the time from `begin` to `end`. Each character shows the highest
/// figure in its part of that time, or is blank if there is none.
pub fn line(
    figures: impl Iterator<Item = (u64, f64)>,
    (begin, end): (u64, u64),
    cells: usize,
    ascii: bool,
) -> String {
    let mut highest = vec![None::<f64>; cells];
    let length = end.saturating_sub(begin).max(1);
    for (at, figure) in figures.filter(|(at, _)| (begin..end).contains(at)) {
        if let Some(cell) = highest.get_mut(((at - begin) as usize * cells) / length as usize) {
            *cell = Some(cell.map_or(figure, |highest| highest.max(figure)));
        }
    }
    let most = highest.iter().flatten().fold(f64::MIN_POSITIVE, |most, it| most.max(*it));
    let levels = if ascii { ASCII } else { BLOCKS };
    let level = |figure: f64| match figure > 0.0 {
        // Every value above zero must be visible.
        true => levels[((figure / most * 7.0).ceil() as usize).clamp(1, 7)],
        false => levels[0],
    };
    highest.into_iter().map(|figure| figure.map_or(' ', level)).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn each_cell_shows_its_maximum_and_is_blank_without_data() {
        let figures = [(100, 0.0), (110, 1.0), (125, 0.0), (155, 0.001), (175, 8.0), (200, 9.0)];
        let line = |ascii| super::line(figures.into_iter(), (100, 200), 4, ascii);
        assert_eq!((line(true).as_str(), line(false).as_str()), ("._.#", "▂▁▂█"));
        assert_eq!(super::line([].into_iter(), (5, 5), 3, false), "   ");
    }
}
