// A solution for each challenge, as the buttons that a student clicks, and the damage that the
// page must then name.

/** Returns the line of each message on these links, oldest first. */
const each = (verb, ...links) => links.map((link) => `${verb} ${link} nth=1`);

module.exports = {
  "read-the-past": {
    broken: "Fresh Reads",
    moves: [
      "partition 1",
      "campaign 2",
      "quietly deliver",
      "write 2",
      "quietly deliver",
      "read 1",
    ],
  },
  "two-leaders": {
    broken: "Election Safety",
    moves: [
      "campaign 1",
      "campaign 3",
      ...each("deliver", "1 2", "2 1"),
      "restart 2",
      ...each("deliver", "3 2", "2 3"),
    ],
  },
  "late-message": {
    broken: "Durable Writes",
    moves: [
      "write 1",
      ...each("duplicate", "1 2"),
      "write 1",
      "deliver 1 2 nth=1",
      "deliver 1 2 nth=2",
      ...each("deliver", "2 1", "2 1", "1 2"),
      "crash 1",
      "drop",
      "campaign 2",
      "quietly deliver",
      "quietly deliver",
    ],
  },
  "two-majorities": {
    broken: "Durable Writes",
    moves: [
      "partition 1,2",
      "promote 3 4,5",
      "write 3",
      "quietly deliver",
      "campaign 1",
      ...each("deliver", "1 2", "2 1"),
      "write 1",
      "quietly deliver",
      "quietly deliver",
    ],
  },
  "old-term": {
    broken: "Durable Writes",
    moves: [
      "campaign 1",
      ...each("deliver", "1 2", "1 3", "2 1", "3 1"),
      "partition 1,3",
      ...each("drop", "1 2", "1 4", "1 4", "1 5", "1 5"),
      "quietly deliver",
      "heal",
      "timeout 1",
      ...each("deliver", "1 2", "2 1"),
      "drop",
      "crash 1",
      "restart 5",
      "campaign 5",
      "quietly deliver",
      "campaign 5",
      "quietly deliver",
      "quietly deliver",
    ],
  },
};
