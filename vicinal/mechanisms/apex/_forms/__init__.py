"""Read preferences from polls, ballots and the exports of forms."""
