services:
  base: {image: with-volume, labels: {inherited: "yes"}}
