"""`rosterctl setup`: rosterd's own containers, images and settings."""
