# The user has an override already, so Lockstep's must be named in .env.
services:
  consumer:
    labels: {site: shop}
