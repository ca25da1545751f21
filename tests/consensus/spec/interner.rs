//! Numbers for values, so that a state stores each of its parts only once.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;

/// Numbered values, in the order in which they were first seen.
pub struct Interner<T> {
    values: Vec<Arc<T>>,
    numbers: HashMap<Arc<T>, u32>,
}

impl<T: Hash + Eq> Interner<T> {
    pub fn new() -> Interner<T> {
        Interner { values: Vec::new(), numbers: HashMap::new() }
    }

    /// Returns the number of a value, and true if the value is new.
    pub fn intern(&mut self, value: T) -> (u32, bool) {
        if let Some(number) = self.numbers.get(&value) {
            return (*number, false);
        }
        let (number, value) = (self.values.len() as u32, Arc::new(value));
        self.values.push(value.clone());
        self.numbers.insert(value, number);
        (number, true)
    }

    pub fn get(&self, number: u32) -> &Arc<T> {
        &self.values[number as usize]
    }

    pub fn len(&self) -> usize {
        self.values.len()
    }
}
