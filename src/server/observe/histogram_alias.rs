//! Histograms that are also exported under a second name, for dashboards of other programs.
//!
//! Each value is recorded once. The copies are made at each scrape.

use std::collections::HashMap;

use prometheus::HistogramVec;
use prometheus::core::{Collector, Desc};
use prometheus::proto::MetricFamily;

/// Copy of a histogram under another name.
pub(super) struct RenamedHistogram {
    desc: Desc,
    /// Original histograms, with exactly one label.
    source: HistogramVec,
    label: String,
    /// Maps a value of the original label to a value of the new one.
    value: fn(&str) -> String,
}

impl RenamedHistogram {
    pub fn new(
        (name, help): (&str, &str),
        source: HistogramVec,
        (label, value): (&str, fn(&str) -> String),
    ) -> Result<RenamedHistogram, prometheus::Error> {
        let label = label.to_owned();
        let desc = Desc::new(name.into(), help.into(), vec![label.clone()], HashMap::new())?;
        Ok(RenamedHistogram { desc, source, label, value })
    }
}

impl Collector for RenamedHistogram {
    fn desc(&self) -> Vec<&Desc> {
        vec![&self.desc]
    }

    fn collect(&self) -> Vec<MetricFamily> {
        let mut families = self.source.collect();
        for family in &mut families {
            family.set_name(self.desc.fq_name.clone());
            family.set_help(self.desc.help.clone());
            for metric in family.mut_metric() {
                let mut labels = metric.take_label();
                for label in &mut labels {
                    label.set_value((self.value)(label.value()));
                    label.set_name(self.label.clone());
                }
                metric.set_label(labels);
            }
        }
        families
    }
}
