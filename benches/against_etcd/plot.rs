//! Plot of throughput and p99 over the number of clients, as SVG with logarithmic axes.

/// Results of puts with one number of clients.
pub struct Point {
    pub clients: f64,
    /// For each of [`PANELS`], the figure of each of [`STORES`].
    pub figures: [[f64; 2]; 2],
}

const PANELS: [&str; 2] = ["puts per second", "p99 in ms"];

/// Name, colour and dashes of each line.
const STORES: [(&str, &str, &str); 2] = [("kvraft", "#0b62c4", "0"), ("etcd", "#b45309", "6 4")];

/// Size of a panel, and the edges of its grid.
const WIDTH: f64 = 440.0;
const HEIGHT: f64 = 300.0;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 384.0;
const TOP: f64 = 40.0;
const BOTTOM: f64 = 250.0;

/// Returns `None` unless the last point has more clients than the first.
pub fn draw(points: &[Point]) -> Option<String> {
    let clients =
        Some((points.first()?.clients, points.last()?.clients)).filter(|it| it.0 < it.1)?;
    let panels: String = (0..PANELS.len()).map(|at| panel(points, at, clients)).collect();
    Some(format!(
        "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 {} {HEIGHT}' font-size='12' \
         font-family='sans-serif'>\n<rect width='100%' height='100%' fill='white'/>\n\
         {panels}</svg>\n",
        2.0 * WIDTH
    ))
}

fn panel(points: &[Point], at: usize, clients: (f64, f64)) -> String {
    let exponents = || points.iter().flat_map(|point| point.figures[at]).map(f64::log10);
    let low = exponents().fold(f64::INFINITY, f64::min).floor() as i32;
    let high = exponents().fold(f64::NEG_INFINITY, f64::max).floor() as i32 + 1;
    let share = |value: f64, (from, to): (f64, f64)| (value / from).ln() / (to / from).ln();
    let x = |value| (LEFT + (RIGHT - LEFT) * share(value, clients)).round();
    let range = (10_f64.powi(low), 10_f64.powi(high));
    let y = |value| (BOTTOM - (BOTTOM - TOP) * share(value, range)).round();
    let text = |x: f64, y: f64, anchor: &str, text: &dyn std::fmt::Display| {
        format!("<text x='{x}' y='{y}' text-anchor='{anchor}'>{text}</text>\n")
    };

    let mut svg = format!("<g transform='translate({})'>\n", WIDTH * at as f64);
    svg += &text(LEFT, TOP - 16.0, "start", &PANELS[at]);
    svg += &text(f64::midpoint(LEFT, RIGHT), BOTTOM + 38.0, "middle", &"clients");
    for value in (low..=high).map(|exponent| 10_f64.powi(exponent)) {
        svg += &format!("<path d='M{LEFT} {}H{RIGHT}' stroke='#ddd'/>\n", y(value));
        svg += &text(LEFT - 8.0, y(value) + 4.0, "end", &value);
    }
    for point in points {
        svg += &text(x(point.clients), BOTTOM + 18.0, "middle", &point.clients);
    }
    for (store, (name, colour, dashes)) in STORES.into_iter().enumerate() {
        let height = |point: &Point| y(point.figures[at][store]);
        let line: String =
            points.iter().map(|it| format!("{},{} ", x(it.clients), height(it))).collect();
        svg += &format!(
            "<polyline points='{line}' fill='none' stroke='{colour}' stroke-width='2' \
             stroke-dasharray='{dashes}'/>\n"
        );
        svg.extend(points.last().map(|last| text(RIGHT + 6.0, height(last) + 4.0, "start", &name)));
    }
    svg + "</g>\n"
}
