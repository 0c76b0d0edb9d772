# The postinstall script in package.json builds the driver.
allowBuilds:
  zookeeper: false
